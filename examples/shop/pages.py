"""Renders the shop's pages from the database. Like those of most shops, they consist mainly of the menu."""

from html import escape

import database
from database import Database

MENU = "".join(
    f'<li class="menu-item"><a class="menu-link" href="/category/{number}">Category {number}</a></li>'
    for number in range(database.CATEGORIES)
).encode()


def page(title: str, content: str) -> bytes:
    """Returns a whole document."""
    head = f"<!doctype html><title>{escape(title)}</title><h1>{escape(title)}</h1>{content}<h2>All categories</h2><ul>"
    return b"".join((head.encode(), MENU, b"</ul>"))


def product_list(heading: str, products: list[tuple[int, str, int]]) -> str:
    """Returns a list of links to products."""
    items = (f'<li><a href="/product/{number}">{escape(name)}</a>, ${cents / 100:.2f}</li>' for number, name, cents in products)
    return f"<h2>{heading}</h2><ul>{''.join(items)}</ul>"


def ranking(db: Database, heading: str, sql: str, *parameters: int) -> str:
    """Returns a list of the products that a query ranks."""
    return product_list(heading, [db.query(database.PRODUCT, number)[0][:3] for number, _ in db.query(sql, *parameters)])


def home(db: Database, _: int) -> bytes:
    """An expensive page, which is so popular that any policy keeps it."""
    return page("Shop", ranking(db, "Best sellers", database.BEST_SELLERS))


def product(db: Database, number: int) -> bytes:
    """A cheap page."""
    _, name, cents, category = db.query(database.PRODUCT, number)[0]
    ratings = ", ".join(f"{count} with {stars} stars" for stars, count in db.query(database.RATINGS, number))
    similar = product_list("Similar products", db.query(database.CATEGORY, category))
    return page(name, f"<p>${cents / 100:.2f}</p><p>Reviews: {ratings}</p>{similar}")


def category(db: Database, number: int) -> bytes:
    """A cheap page."""
    return page(f"Category {number}", product_list("Products", db.query(database.CATEGORY, number)))


def sale(db: Database, number: int) -> bytes:
    """An expensive page, which replaces that of the category during the sale."""
    products = product_list("On sale", db.query(database.CATEGORY, number))
    return page(f"Category {number}", products + ranking(db, "Often bought with these", database.BOUGHT_TOGETHER, number))
