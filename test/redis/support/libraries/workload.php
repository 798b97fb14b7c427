<?php
// The PHP side of workload.ts.

// Runs rounds until the standard input ends, and prints their counts. A round that finds its lock busy returns false.
function repeat(callable $round): void
{
    stream_set_blocking(STDIN, false);
    // The pause varies, so that a client cannot always find the lock busy.
    for (; fread(STDIN, 1) === '' && !feof(STDIN); usleep(random_int(20000, 100000))) {
        $count = $round();
        if ($count !== false) echo "$count\n";
    }
}

function check(mixed $actual, mixed $expected): void
{
    $actual === $expected or throw new Exception('expected ' . json_encode($expected) . ', got ' . json_encode($actual));
}

// Adds 1 in two steps, which is correct only under a lock.
function readAndWrite(object $store, string $key): int
{
    $count = (int) $store->get($key) + 1;
    $store->set($key, $count);
    return $count;
}
