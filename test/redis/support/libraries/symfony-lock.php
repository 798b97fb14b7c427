<?php
// Counts under Symfony's Lock. See workload.ts.
require 'Symfony/Component/Lock/autoload.php';
require __DIR__ . '/workload.php';

use Symfony\Component\Lock\LockFactory;
use Symfony\Component\Lock\Store\RedisStore;

[, $url, , $tag, $copy] = $argv;
['host' => $host, 'port' => $port, 'path' => $path] = parse_url($url);
$redis = new Redis();
$redis->connect($host, $port);
$redis->select((int) substr($path, 1));
$factory = new LockFactory(new RedisStore($redis));

[$reader, $otherReader, $writer] = array_map(fn () => $factory->createLock("$tag:$copy"), range(1, 3));
check([$reader->acquireRead(), $otherReader->acquireRead()], [true, true]);
repeat(function () use ($factory, $redis, $tag, $reader) {
    $lock = $factory->createLock("$tag:lock");
    check($lock->acquire(true), true);
    $count = readAndWrite($redis, "$tag:count");
    $lock->release();
    $reader->refresh();
    return $count;
});
$reader->release();
check([$otherReader->isAcquired(), $writer->acquire()], [true, false]);
$otherReader->release();
check([$writer->acquire(), $reader->acquireRead(), $reader->acquire()], [true, false, false]);
