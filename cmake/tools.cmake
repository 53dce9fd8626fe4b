# Targets that check or rewrite source files.
#   rules         the repository's own rules, without building
#   format        clang-format over every C file that git tracks
#   format-check  the same, changing nothing
#   ci            everything that CI runs
find_program(PYTHON NAMES /usr/bin/python3 python3)

function(tool_target name)
    add_custom_target(${name} COMMAND ${ARGN} WORKING_DIRECTORY ${CMAKE_SOURCE_DIR} USES_TERMINAL VERBATIM)
endfunction()

if(PYTHON)
    tool_target(rules ${PYTHON} test/rules/rules.py)
    tool_target(format ${PYTHON} test/rules/format.py)
    tool_target(format-check ${PYTHON} test/rules/format.py --check)
    tool_target(ci cmake/test.sh)
endif()
