<?php
// Plays a Laravel worker that holds a lock, fails in putMany, and continues on the same connection.
require 'Illuminate/Cache/autoload.php';
require 'Illuminate/Redis/autoload.php';

use Illuminate\Cache\{RedisStore, Repository};
use Illuminate\Redis\RedisManager;

[, $client, $url, $count, $bytes] = $argv;
if ($client === 'predis') require_once 'Predis/autoload.php';
$redis = new RedisManager(null, $client, ['default' => ['url' => $url, 'read_timeout' => 6]]);
$cache = new Repository(new RedisStore($redis, uniqid()));
$lock = $cache->lock('job', 600);
$lock->get() && $cache->put('greeting', 'hello', 600) or exit(1);
$error = 'none';
try {
    $cache->putMany(array_fill_keys(array_map(fn ($n) => "page$n", range(1, $count)), str_repeat('x', $bytes)), 600);
} catch (Throwable $thrown) {
    $error = $thrown->getMessage();
    // As the manual says, phpredis 5 forgets its database when it reconnects after a timeout.
    if ($client === 'phpredis' && basename($url) !== '0') $redis->connection()->select((int) basename($url));
}
echo json_encode([
    'error' => $error,
    'greeting' => $cache->get('greeting'),
    'entry' => $cache->get('page1'),
    'released' => $lock->release(),
    'isLockFree' => $cache->lock('job', 600)->get(),
]);
