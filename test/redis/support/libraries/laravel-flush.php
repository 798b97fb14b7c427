<?php
// Prints whether a held lock and a cache entry survive Cache::flush(), with the configuration of a new application.
require 'Illuminate/Cache/autoload.php';
require 'Illuminate/Redis/autoload.php';

use Illuminate\Cache\{RedisStore, Repository};
use Illuminate\Redis\RedisManager;

$redis = new RedisManager(null, 'phpredis', [
    'default' => ['url' => getenv('REDIS_URL'), 'database' => getenv('REDIS_DB')],
    'cache' => ['url' => getenv('REDIS_URL'), 'database' => getenv('REDIS_CACHE_DB')],
]);
$cache = new Repository((new RedisStore($redis, uniqid(), 'cache'))->setLockConnection('default'));
$cache->lock('job', 600)->get() && $cache->put('page', 'text', 600) && $cache->flush() or exit(1);
echo json_encode(['lock' => !$cache->lock('job', 600)->get(), 'entry' => $cache->has('page')]);
