<?php
// A page of a PHP site with an object cache. Like WordPress's Redis Object Cache, each view connects anew and reads the version from INFO.
require __DIR__ . '/steps.php';

const KEYS = 20000;
const TTL_SECONDS = 86400;

function connect(): Redis
{
    $redis = new Redis();
    $redis->connect('127.0.0.1', PORT);
    return $redis;
}

function content(int $key): string
{
    return str_repeat("post $key ", 1 + $key % 40);
}

function features(): void
{
    expect([KEYS, KEYS], sscanf(connect()->info()['db0'], 'keys=%d,expires=%d'));
}

function work(int $count): void
{
    for ($view = 0; $view < $count; $view++) {
        $redis = connect();
        expect(true, $redis->ping());
        expect(true, version_compare($redis->info()['redis_version'], '7.0', '>='));
        for ($read = 0; $read < 10; $read++) {
            $key = mt_rand(1, KEYS);
            expect(content($key), $redis->get("posts:$key"));
        }
        $redis->close();
    }
}

mt_srand(1);
$fill = connect()->pipeline();
foreach (range(1, KEYS) as $key) {
    $fill->setex("posts:$key", TTL_SECONDS, content($key));
}
$fill->exec();
serve();
