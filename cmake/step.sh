# shellcheck shell=sh
# Sourced by the scripts that set up and build.

# step DESCRIPTION COMMAND...: runs a command without its usual output, and shows that it is alive.
# Every five seconds it prints the elapsed time and the command's latest line. If the command fails, it prints all of the
# command's output and ends the script with status 1.
step() (
    description=$1
    shift
    echo "basalt: $description" >&2
    output=$(mktemp)
    (
        # `sleep` must not hold the script's output open, or a reader of a pipe would wait for it.
        seconds=0
        while sleep 5 >/dev/null 2>&1 && [ -e "$output" ]; do
            seconds=$((seconds + 5))
            # Some tools, such as dpkg, redraw their line after a carriage return.
            line=$(tail -n 5 "$output" | tr -s '\r' '\n' | tail -n 1 | cut -c 1-100)
            echo "  $seconds s${line:+: $line}" >&2
        done
    ) &
    trap 'rm -f "$output"; kill $! 2>/dev/null || true' EXIT # a signal may have ended the loop already
    trap 'exit 1' HUP INT QUIT TERM # or dash does not run the other trap
    "$@" >"$output" 2>&1 && exit 0
    cat "$output" >&2
    echo "basalt: $description failed. The lines above are the output of: $*" >&2
    exit 1
)
