<?php
// Counts under a SET NX lock with a release script, through Predis. See workload.ts.
require 'Predis/autoload.php';

const RELEASE = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0";

[, $url, $caFile, $tag, $copy] = $argv;
$redis = new Predis\Client("$url?ssl[cafile]=$caFile");
$acquire = fn ($key) => $redis->set($key, $copy, 'NX', 'PX', 600000) !== null;
$release = fn ($key) => $redis->eval(RELEASE, 1, $key, $copy) === 1 or throw new Exception("$key was lost");

$acquire("$tag:$copy") or throw new Exception('a new lock is busy');
stream_set_blocking(STDIN, false);
for (; fread(STDIN, 1) === '' && !feof(STDIN); usleep(20000)) {
    if (!$acquire("$tag:lock")) continue;
    $count = (int) $redis->get("$tag:count") + 1;
    $redis->set("$tag:count", $count);
    $release("$tag:lock");
    echo "$count\n";
}
$acquire("$tag:$copy") and throw new Exception('a held lock was granted again');
$release("$tag:$copy");
