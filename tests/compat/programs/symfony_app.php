<?php
// Symfony's cache with both of its tag-aware adapters. It only logs errors, so a failed invalidation shows as a stale value.

require 'Symfony/Component/Cache/autoload.php';

use Symfony\Component\Cache\Adapter\RedisAdapter;
use Symfony\Component\Cache\Adapter\RedisTagAwareAdapter;
use Symfony\Component\Cache\Adapter\TagAwareAdapter;
use Symfony\Contracts\Cache\ItemInterface;
use Symfony\Contracts\Cache\TagAwareCacheInterface;

final class WrongResult extends Exception
{
}

/** Reads ten entries, computing the missing ones as `$fresh`, and compares the even and odd ones with what is expected. */
function expectEntries(TagAwareCacheInterface $cache, int $round, string $fresh, string $even, string $odd): void
{
    for ($index = 0; $index < 10; ++$index) {
        $actual = $cache->get("product.$round.$index", function (ItemInterface $item) use ($index, $fresh) {
            $item->expiresAfter(3600)->tag($index % 2 ? 'odd' : 'even');

            return $fresh;
        });
        $expected = $index % 2 ? $odd : $even;
        if ($actual !== $expected) {
            throw new WrongResult(get_class($cache).", entry $index: got $actual, expected $expected");
        }
    }
}

for ($round = 1; ; ++$round) {
    try {
        // PHP connects again for each request.
        $redis = RedisAdapter::createConnection(getenv('APP_URL'));
        foreach ([new RedisTagAwareAdapter($redis, 'native'), new TagAwareAdapter(new RedisAdapter($redis, 'generic'))] as $cache) {
            expectEntries($cache, $round, fresh: 'first', even: 'first', odd: 'first');
            expectEntries($cache, $round, fresh: 'second', even: 'first', odd: 'first');
            $cache->invalidateTags(['odd']);
            expectEntries($cache, $round, fresh: 'third', even: 'first', odd: 'third');
            $cache->clear();
            expectEntries($cache, $round, fresh: 'fourth', even: 'fourth', odd: 'fourth');
        }
        echo "round ok\n";
    } catch (Exception $error) {
        $outcome = $error instanceof WrongResult ? 'wrong' : 'error';
        echo "round $outcome: ".preg_replace('/\s+/', ' ', $error->getMessage())."\n";
        usleep(200_000);
    }
}
