"""The areas of `cmake/test.sh area NAME`. A test belongs to the area of each word in its path below test/.

For example, `flash` selects unit/shards/storage/flash and e2e/flash, and `list` selects unit/core/value/list_test.c,
compat/scripts/list.txt and e2e/types/test_lists.py. A final "s" is ignored. So put a new test into the directory of its
feature, or name it after the feature. The fuzz corpus and the injected bugs belong to no area.
"""

import re

# test_scripts.py and test_model.py are left out: they only run the files that are listed here.
TEST_FILE = re.compile(r"unit/.*_test\.c|(sim|stress)/\w+\.c|compat/scripts/\w+\.txt|model/run\.sh|"
                       r"(?!compat/test_scripts\.py|model/).*/test_\w+\.py")


def test_files(paths):
    """Picks the tests from paths in the repository, and makes them relative to test/."""
    below_test = (path.removeprefix("test/") for path in paths if path.startswith("test/"))
    return [path for path in below_test if TEST_FILE.fullmatch(path)]


def words_of(text):
    return {word.removesuffix("s") for word in re.split(r"[/_.-]", text.replace("compat/scripts/", "compat/"))}


def files_of(names, paths):
    """The tests of these areas, relative to test/. A name of several words, such as `e2e/flash`, needs them all."""
    return [path for path in test_files(paths) if any(words_of(name) <= words_of(path) for name in names)]
