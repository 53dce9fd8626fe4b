<?php
// Symfony Cache with tags. It treats a server's error as a miss, so the driver checks hits and misses as well as values.
require __DIR__ . '/steps.php';
require 'Symfony/Component/Cache/autoload.php';

use Symfony\Component\Cache\Adapter\RedisTagAwareAdapter;

const PRODUCTS = 200;
const CATEGORIES = 40;

$cache = new RedisTagAwareAdapter(RedisTagAwareAdapter::createConnection(getenv('REDIS_URL')), 'shop');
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

mt_srand(1);
serve();
