<?php
// Calls Laravel's cache, with the prefixes of a new application and the cache database of the manual. See caches.ts.
require 'Illuminate/Cache/autoload.php';
require 'Illuminate/Redis/autoload.php';

use Illuminate\Cache\{RedisStore, Repository};
use Illuminate\Redis\RedisManager;

const SECONDS = 600;

while ($line = fgets(STDIN)) {
    [$id, $method, $args] = json_decode($line, true);
    // Each call has its own connection, as each web request does.
    $redis = new RedisManager(null, 'phpredis', [
        'options' => ['prefix' => 'laravel_database_'],
        'cache' => ['url' => $argv[1], 'database' => 2, 'read_timeout' => 20],
    ]);
    $cache = new Repository(new RedisStore($redis, 'laravel_cache', 'cache'));
    try {
        $reply = ['result' => match ($method) {
            'putMany' => $cache->putMany($args[0], SECONDS),
            'many' => $cache->many($args[0]),
            'tagged' => $cache->tags($args[0])->{$args[1]}(...array_slice($args, 2)),
            'eval' => $redis->connection('cache')->eval(...$args),
        }];
    } catch (Throwable $error) {
        $reply = ['error' => $error->getMessage()];
    }
    echo json_encode(['id' => $id] + $reply), "\n";
}
