"""JSON. Sizes are per key."""

import json

MODULE = "ReJSON"
COUNT = 20_000


def text(value):
    return json.dumps(value, separators=(",", ":"))


def customer(rng):
    """About 1,000 bytes and 49 scalars. Redis shares equal strings, so those that identify a customer differ."""
    def word(length):
        return "".join(rng.choices("abcdefghijklmnopqrstuvwxyz", k=length))

    return text({
        "id": rng.randrange(10**6), "name": f"{word(8)} {word(12)}", "email": f"{word(14)}@example.org", "active": True,
        "score": rng.randrange(10**4) / 100, "created": f"2024-03-18T09:{rng.randrange(10, 60)}:{rng.randrange(10, 60)}Z",
        "address": {"street": f"{rng.randrange(1000, 9999)} {word(9)} Drive", "city": "Cambridge", "state": "MA", "zip": str(rng.randrange(10**4, 10**5)),
                    "geo": {"lat": rng.randrange(10**6) / 10**4, "lon": -rng.randrange(10**6) / 10**4}},
        "tags": ["premium", "newsletter", "early-adopter"], "bio": " ".join(word(6) for _ in range(16)), "note": None,
        "orders": [{"sku": f"SKU-{rng.randrange(10**4, 10**5)}-BLUE", "qty": i + 1, "price": rng.randrange(10**4) / 100, "status": "delivered"}
                   for i in range(8)]})


def embedding(rng):
    return text([rng.uniform(-1, 1) for _ in range(768)])


def written(make, share=1):
    return lambda rng, count: (("JSON.SET", f"j{i}", "$", make(rng)) for i in range(count // share))


def shape(make, share=1):
    return lambda rng, count: (count // share, list(written(make, share)(rng, count)))


def repeated(name, *words, share=1):
    """A word may be a function of the generator."""
    def commands(rng, count):
        while True:
            yield name, f"j{rng.randrange(count // share)}", *(word(rng) if callable(word) else word for word in words)

    return commands


SHAPES = {
    "1 KB document": shape(customer),
    "3 members": shape(lambda rng: text({"id": rng.randrange(10**6), "visits": 1, "active": True})),
    "768 doubles": shape(embedding, 20),
}
WORKLOADS = {
    "1 KB document": (written(customer), {
        "JSON.SET of all": repeated("JSON.SET", "$", customer),
        "JSON.GET of all": repeated("JSON.GET", "$"),
        "JSON.SET $.address.city": repeated("JSON.SET", "$.address.city", lambda rng: f'"City {rng.randrange(1000)}"'),
        "JSON.GET $.address.city": repeated("JSON.GET", "$.address.city"),
        "JSON.GET with a filter": repeated("JSON.GET", "$.orders[?(@.price>50)].sku"),
        "JSON.NUMINCRBY": repeated("JSON.NUMINCRBY", "$.orders[3].qty", 1),
    }),
    "768 doubles": (written(embedding, 20), {
        "JSON.SET": repeated("JSON.SET", "$", embedding, share=20),
        "JSON.GET": repeated("JSON.GET", share=20),
    }),
}  # fmt: skip
