<?php
// Stores entries with one tag in Symfony's cache, invalidates the tag, and prints the hits before and after that.
require 'Symfony/Component/Cache/autoload.php';

use Symfony\Component\Cache\Adapter\RedisTagAwareAdapter;

[, $url, $count] = $argv;
$cache = new RedisTagAwareAdapter(RedisTagAwareAdapter::createConnection($url), 'Ab3dE5gH9k');
$batches = array_chunk(array_map(fn ($n) => "page.$n", range(1, $count)), 500);
$countHits = function () use ($cache, $batches) {
    $hits = 0;
    foreach ($batches as $keys) foreach ($cache->getItems($keys) as $item) $hits += $item->isHit();
    return $hits;
};
foreach ($batches as $keys) {
    foreach ($cache->getItems($keys) as $item) $cache->saveDeferred($item->set('text')->tag('pages'));
    $cache->commit() or exit(1);
}
$before = $countHits();
try {
    $cache->invalidateTags(['pages']);
} catch (RedisException) {
}
echo json_encode([$before, $countHits()]);
