<?php
// What the drivers in PHP share. ../harness.py has the protocol.

define('PORT', (int) $argv[1]);

function expect($expected, $found): void
{
    if ($expected !== $found) {
        throw new UnexpectedValueException('expected ' . json_encode($expected) . ', found ' . json_encode($found));
    }
}

/** Each step is the function of its name. */
function serve(): void
{
    stream_set_timeout(STDIN, -1); // the input is a socket, which PHP would give up on after a minute
    while ([$name, $count] = fscanf(STDIN, '%s %d')) {
        $name($count);
        echo "$name: ok\n";
    }
}
