<?php
// Counts with the feature of Laravel that the last argument names. See workload.ts.
require 'Illuminate/Cache/autoload.php';
require 'Illuminate/Redis/autoload.php';
require __DIR__ . '/workload.php';

use Illuminate\Cache\{RateLimiter, RedisStore, Repository};
use Illuminate\Redis\Limiters\DurationLimiter;
use Illuminate\Redis\RedisManager;

const SECONDS = 600;
const CALLS_MAX = 1000000;

[, $url, , $tag, $copy, $feature] = $argv;
// A new application has this client and both kinds of prefix.
$redis = new RedisManager(null, 'phpredis', ['options' => ['prefix' => "{$tag}_database_"], 'default' => ['url' => $url]]);
$cache = new Repository(new RedisStore($redis, "{$tag}_cache"));

switch ($feature) {
    case 'cache':
        $entries = ["a$copy" => 'text', "b$copy" => [1, 2]];
        check($cache->putMany($entries, SECONDS), true);
        repeat(fn () => $cache->lock('lock', SECONDS)->get(fn () => readAndWrite($cache, 'count')));
        check($cache->add("a$copy", 'other', SECONDS), false);
        check($cache->many(array_keys($entries)), $entries);
        break;
    case 'tags':
        [$authors, $artists] = [$cache->tags(['people', 'authors']), $cache->tags(['people', 'artists'])];
        repeat(function () use ($authors, $artists) {
            $count = readAndWrite($artists, 'count');
            $authors->put("page$count", 'text', SECONDS);
            return $count;
        });
        $count = $artists->get('count');
        check(count($redis->keys('*:page*')), (int) $count);
        $cache->tags('authors')->flush();
        check([$redis->keys('*:page*'), $authors->get('page1'), $artists->get('count')], [[], null, $count]);
        break;
    case 'limiter':
        $limiter = new RateLimiter($cache);
        $attempt = fn () => $limiter->attempt("own$copy", 2, fn () => true, SECONDS);
        check($attempt(), true);
        // Laravel sets the counter back to 1 if one process creates it and another increments it first.
        while ($copy > 0 && $limiter->attempts('shared') < 1) usleep(20000);
        repeat(fn () => $limiter->hit('shared', SECONDS));
        check([$attempt(), $attempt()], [true, false]);
        break;
    case 'throttle':
        $attempt = fn () => $redis->throttle("own$copy")->allow(2)->every(SECONDS)->block(0)->then(fn () => true, fn () => false);
        check($attempt(), true);
        $throttle = new DurationLimiter($redis->connection(), 'shared', CALLS_MAX, SECONDS);
        // A call that carries an earlier second than the first one would restart the window.
        while ($copy > 0 && !$redis->exists('shared')) usleep(20000);
        repeat(fn () => $throttle->block(0, fn () => CALLS_MAX - $throttle->remaining));
        check([$attempt(), $attempt()], [true, false]);
        break;
    case 'funnel':
        $funnel = $redis->funnel('funnel')->limit(1)->releaseAfter(SECONDS)->block(0);
        repeat(fn () => $funnel->then(function () use ($funnel, $redis) {
            check($funnel->then(fn () => 'entered', fn () => 'busy'), 'busy');
            return readAndWrite($redis, 'count');
        }, fn () => false));
}
