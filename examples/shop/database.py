"""The shop's SQLite database: generated products, reviews and orders, and the queries that the pages need."""

import sqlite3
import threading
from contextlib import closing
from pathlib import Path
from typing import Any

PRODUCTS = 10_000
CATEGORIES = 800
REVIEWS_PER_PRODUCT = 20
ORDERS = 150_000
LINES_PER_ORDER = 5

# The squares scatter the products over the orders, and give the same rows in every run.
SCHEMA = f"""
CREATE TEMP TABLE numbers AS
    WITH RECURSIVE counter(n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM counter LIMIT {ORDERS * LINES_PER_ORDER})
    SELECT n, (n * n % 1000003 * 7919 + n) % 1000003 AS scattered FROM counter;

CREATE TABLE products (id INTEGER PRIMARY KEY, category INTEGER, name TEXT, cents INTEGER);
INSERT INTO products SELECT n, n % {CATEGORIES}, 'Product ' || n, 199 + scattered % 20000 FROM numbers WHERE n < {PRODUCTS};
CREATE INDEX products_by_category ON products (category);

CREATE TABLE reviews (product INTEGER, number INTEGER, stars INTEGER, PRIMARY KEY (product, number)) WITHOUT ROWID;
INSERT INTO reviews SELECT n / {REVIEWS_PER_PRODUCT}, n % {REVIEWS_PER_PRODUCT}, 1 + scattered % 5
    FROM numbers WHERE n < {PRODUCTS * REVIEWS_PER_PRODUCT};

CREATE TABLE order_lines (order_id INTEGER, product INTEGER, quantity INTEGER);
INSERT INTO order_lines SELECT n / {LINES_PER_ORDER}, scattered % {PRODUCTS}, 1 + scattered % 3 FROM numbers;
CREATE INDEX lines_by_order ON order_lines (order_id);
CREATE INDEX lines_by_product ON order_lines (product);
"""

# These read a few rows through an index.
PRODUCT = "SELECT id, name, cents, category FROM products WHERE id = ?"
RATINGS = "SELECT stars, count(*) FROM reviews WHERE product = ? GROUP BY stars ORDER BY stars DESC"
CATEGORY = "SELECT id, name, cents FROM products WHERE category = ? ORDER BY cents"

# This reads every order that has a product of the category.
BOUGHT_TOGETHER = """
SELECT other.product, sum(other.quantity) AS sold
FROM products JOIN order_lines AS line ON line.product = products.id JOIN order_lines AS other USING (order_id)
WHERE products.category = ? AND other.product != line.product
GROUP BY other.product ORDER BY sold DESC, other.product LIMIT 12
"""

# This reads a tenth of all orders. Without the plus sign, SQLite would read all of them in the order of the products.
BEST_SELLERS = f"""
SELECT product, sum(quantity) AS sold FROM order_lines WHERE order_id >= {ORDERS * 9 // 10}
GROUP BY +product ORDER BY sold DESC, product LIMIT 12
"""


class Database:
    """A database file that any thread can query."""

    def __init__(self, path: Path) -> None:
        """Creates the file."""
        self.path = path
        self.local = threading.local()
        with closing(sqlite3.connect(path)) as connection:
            connection.executescript(f"PRAGMA synchronous = OFF; BEGIN; {SCHEMA} COMMIT;")

    def query(self, sql: str, *parameters: int) -> list[Any]:
        """Returns the rows of a query."""
        if not hasattr(self.local, "connection"):
            self.local.connection = sqlite3.connect(self.path)
        return list(self.local.connection.execute(sql, parameters))
