"""django-cacheops, which caches Django's queries and invalidates them when a row is saved. The database is SQLite."""

import itertools
import os
import random
import sys

import django
from django.conf import settings
from django.db import connection, models, transaction

from steps import expect, serve

ARTICLES, SECTIONS = 40, 8
PAGES, ZIPF_EXPONENT = 25_000, 0.9

os.mkdir("news")  # the package of the Django app
sys.path.append(os.getcwd())
settings.configure(INSTALLED_APPS=["cacheops", "news"], DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
                   CACHEOPS_REDIS=os.environ["REDIS_URL"], CACHEOPS={"news.*": {"ops": "all", "timeout": 3600}})
django.setup()

import cacheops  # noqa: E402
from cacheops.signals import cache_read  # noqa: E402


class Article(models.Model):
    section = models.IntegerField()
    views = models.IntegerField(default=0)

    class Meta:
        app_label = "news"


with connection.schema_editor() as editor:
    editor.create_model(Article)
articles = [Article.objects.create(section=number % SECTIONS) for number in range(ARTICLES)]
cached = set()  # the (field, value) of each query that must be a hit
hits = []
cache_read.connect(lambda hit, **_: hits.append(hit), weak=False)
choice, draw = random.Random(1).choice, random.Random(1).choices
popularity = list(itertools.accumulate(rank**-ZIPF_EXPONENT for rank in range(1, PAGES + 1)))


def query(field, value):
    expect({article.id: article.views for article in articles if getattr(article, field) == value},
           {article.id: article.views for article in Article.objects.filter(**{field: value})})
    expect((field, value) in cached, hits.pop())
    cached.add((field, value))


def change(article):
    article.views += 1
    article.save()
    cached.difference_update({("id", article.id), ("section", article.section)})


@transaction.atomic
def change_all():
    for article in articles:
        change(article)


def features(_):
    for invalidate in (cacheops.invalidate_all, change_all, lambda: cacheops.invalidate_model(Article), cacheops.invalidate_all):
        invalidate()
        cached.clear()
        for article in articles:
            query("section", article.section)


def work(count):
    for _ in range(count):
        for field in ("section", "section", "id", "id", "id"):
            query(field, getattr(choice(articles), field))
        change(choice(articles))


def text_of(page):
    return f"{page:08}" * (1000 + page * 7919 % 8000)


@cacheops.cached_as(Article, timeout=3600)
def render(page):
    return text_of(page)


def browse(count):
    for page in draw(range(PAGES), cum_weights=popularity, k=count):
        expect(text_of(page), render(page))
    print(hits.count(False))
    hits.clear()


serve(features=features, work=work, browse=browse)
