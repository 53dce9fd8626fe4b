<?php
// Symfony Cache with tags. It treats a server's error as a miss, so the driver checks hits and misses as well as values.
require __DIR__ . '/steps.php';
require 'Symfony/Component/Cache/autoload.php';

use Symfony\Component\Cache\Adapter\RedisTagAwareAdapter;

const PRODUCTS = 200;
const CATEGORIES = 40;
const PAGES = 100000;

// Symfony 5 drops the user's name from a URL.
function connect(array $url): Redis
{
    $redis = RedisTagAwareAdapter::createConnection("redis://{$url['host']}:{$url['port']}");
    expect(true, !isset($url['user']) || $redis->auth([$url['user'], $url['pass']]) && $redis->select((int) substr($url['path'], 1)));
    return $redis;
}

$cache = new RedisTagAwareAdapter(connect(parse_url(getenv('REDIS_URL'))), 'shop');
$cached = []; // what the cache must hold, by category and product

function read(int $product): void
{
    global $cache, $cached;
    $category = $product % CATEGORIES;
    $item = $cache->getItem("product-$product");
    expect($cached[$category][$product] ?? null, $item->get());
    if (!$item->isHit()) {
        $value = $cached[$category][$product] = ['price' => mt_rand(), 'text' => str_repeat('text ', $product)];
        expect(true, $cache->save($item->set($value)->tag(["category-$category", 'catalog'])));
    }
}

function features(): void
{
    global $cache, $cached;
    $products = range(1, PRODUCTS);
    $removals = [
        fn () => $cache->invalidateTags(['catalog', 'unused']),
        fn () => $cache->deleteItems(array_map(fn ($product) => "product-$product", $products)),
        fn () => $cache->clear(),
    ];
    array_map('read', $products);
    foreach ($removals as $remove_all) {
        expect(true, $remove_all());
        $cached = [];
        array_map('read', [...$products, ...$products]);
    }
}

function work(int $count): void
{
    global $cache, $cached;
    for ($n = 0; $n < $count; $n++) {
        for ($read = 0; $read < 10; $read++) {
            read(mt_rand(1, PRODUCTS));
        }
        $category = mt_rand(0, CATEGORIES - 1);
        expect(true, $cache->invalidateTags(["category-$category"]));
        unset($cached[$category]);
    }
}

/** Each request reads ten pages. A uniform exponent gives Zipf's distribution. */
function browse(int $count): void
{
    global $cache;
    $misses = 0;
    for ($n = 0; $n < $count; $n += 10) {
        $keys = array_map(fn () => 'page-' . (int) (PAGES ** (mt_rand() / mt_getrandmax())), range(1, 10));
        foreach ($cache->getItems(array_unique($keys)) as $key => $item) {
            $text = str_pad($key, 2000 + crc32($key) % 16000, 'text ');
            if ($item->isHit()) {
                expect($text, $item->get());
            } else {
                $misses++;
                $cache->saveDeferred($item->set($text)->expiresAfter(3600));
            }
        }
        expect(true, $cache->commit());
    }
    echo "$misses\n";
}

mt_srand(1);
serve();
