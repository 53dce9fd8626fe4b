#!/usr/bin/python3
"""Reports on the profiles that the programs of the coverage preset have left: test/ci/line_coverage.py [BUILD]

Fails if a directory is below its minimum or a function was never called. Profiles accumulate, so after
`cmake/test.sh long coverage` it is enough to run a new test against build/coverage and then this program.
BUILD/coverage.lcov holds the count of each line.
"""

import re
import subprocess
import sys
from collections import Counter, defaultdict
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PERCENT_MIN = {"shards": 90, "net": 90, "persist": 90, "cluster": 90, "core": 0}
# Macros in these files define a function for each type or configuration section, whether or not the server needs it.
GENERATED = ("core/base/min_max.h", "core/config/config_section.def")


def export(build):
    """Returns the counts in lcov's format. The simulators add the code that the server does not link."""
    merged = build / "coverage.profdata"
    subprocess.run(["llvm-profdata-22", "merge", "-o", merged, *build.glob("profiles/*.profraw")], check=True)
    simulators = [f"--object={path}" for path in sorted(build.glob("test/sim_*"))]
    return subprocess.run(["llvm-cov-22", "export", "--format=lcov", "--skip-expansions", f"--instr-profile={merged}",
                           build / "basalt-server", *simulators], check=True, text=True, stdout=subprocess.PIPE).stdout


def parse(lcov, root):
    """Returns {directory: Counter of lines by whether they ran} and {(path, line, function): calls}.

    Each layer reaches a header by a link of its own (layers.cmake), and each file that includes an inline function has its own
    copy, named FILE:FUNCTION. Their counts are added up."""
    runs, calls = Counter(), Counter()
    for record in lcov.split("end_of_record\n")[:-1]:
        fields = [line.split(":", 1) for line in record.splitlines()]
        path = re.sub(r".*/layers/\w+/include/", "", dict(fields)["SF"]).removeprefix(f"{root}/")
        starts = {}
        for kind, value in fields if path.split("/")[0] in PERCENT_MIN else ():
            number, _, rest = value.partition(",")
            if kind == "FN":
                starts[rest] = int(number)
            elif kind == "FNDA":
                calls[path, starts[rest], rest.split(":")[-1].split(";")[-1]] += int(number)
            elif kind == "DA":
                runs[path, number] += int(rest)
    lines = defaultdict(Counter)
    for (path, _), count in runs.items():
        lines[path.split("/")[0]][count > 0] += 1
    return lines, calls


def report(lines, calls):
    """Prints the findings. Returns the exit status."""
    unreached = sorted(function for function, count in calls.items() if count == 0 and function[0] not in GENERATED)
    for function in unreached:
        print("%s:%d: no test reaches %s" % function)
    verdicts = [not unreached]
    for directory, minimum in PERCENT_MIN.items():
        reached, total = lines[directory][True], lines[directory].total()
        verdicts.append(total > 0 and 100 * reached >= minimum * total)
        print(f"{directory:8} {100 * reached / max(total, 1):6.2f} % of {total:6,} lines"
              + ("" if verdicts[-1] else f", below the minimum of {minimum} %"))
    print(f"{sum(count > 0 for count in calls.values()):,} of {len(calls):,} functions reached")
    print(f"{verdicts.count(True)} passed, {verdicts.count(False)} failed")
    return 0 if all(verdicts) else 1


def main():
    build = Path(sys.argv[1] if len(sys.argv) > 1 else ROOT / "build/coverage")
    if not any(build.glob("profiles/*.profraw")):
        sys.exit(f"{build} has no profiles: run cmake/test.sh long coverage")
    lcov = export(build)
    (build / "coverage.lcov").write_text(lcov)
    return report(*parse(lcov, ROOT))


if __name__ == "__main__":
    sys.exit(main())
