"""django-cacheops: a query is served from the cache until a row that it depends on changes."""

import django
import rounds
from django.conf import settings
from django.db import connection, models, reset_queries

settings.configure(
    DEBUG=True,
    INSTALLED_APPS=["cacheops"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
    CACHEOPS_REDIS=rounds.URL,
    CACHEOPS={"*.*": {"ops": "all", "timeout": 600}},
)
django.setup()


class Product(models.Model):  # type: ignore[misc]
    """A row with one column that queries filter by."""

    # cacheops ignores conditions on a TextField, so each insert would invalidate the queries of all copies of this program.
    category = models.CharField(max_length=32)

    class Meta:
        # A model needs an installed application, and this program is only a file.
        app_label = "cacheops"


def count(category: str) -> tuple[int, int]:
    """Returns the number of products in a category, and the number of database queries that this took."""
    reset_queries()
    return len(Product.objects.filter(category=category)), len(connection.queries)


def job(number: int) -> None:
    """Runs one round."""
    category = f"{rounds.INSTANCE}-{number}"
    rounds.expect("first query", count(category), (0, 1))
    rounds.expect("cached query", count(category), (0, 0))
    Product.objects.create(category=category)
    rounds.expect("query after the insert", count(category), (1, 1))
    rounds.expect("cached query after the insert", count(category), (1, 0))


if __name__ == "__main__":
    with connection.schema_editor() as editor:
        editor.create_model(Product)
    rounds.run(job)
