"""The hash and JSON models of redis-om."""

from minilm import DIMENSIONS, PARAPHRASE, QUESTION, UNRELATED, embed, embed_all
from redis_om import EmbeddedJsonModel, Field, HashModel, JsonModel, KNNExpression, Migrator, VectorFieldOptions

VECTOR = VectorFieldOptions.flat(VectorFieldOptions.TYPE.FLOAT32, DIMENSIONS, VectorFieldOptions.DISTANCE_METRIC.COSINE)


class Product(HashModel, index=True):
    sku: str = Field(index=True)
    price: int = Field(index=True, sortable=True)
    title: str = Field(index=True, full_text_search=True)


class Place(EmbeddedJsonModel, index=True):
    city: str = Field(index=True)


class Note(JsonModel, index=True):
    text: str
    place: Place
    labels: list[str] = Field(index=True)
    is_open: bool = Field(index=True)
    vector: list[float] = Field(index=True, vector_options=VECTOR)
    distance: float | None = None


def prices(*conditions):
    return [product.price for product in Product.find(*conditions).sort_by("-price").all()]


# The second run finds the indexes of the first.
for _ in range(2):
    Migrator().run()

for price in range(25):
    Product(sku=f"A-{price}", price=price, title="running shoes" if price % 2 else "green tea").save()
assert prices() == list(reversed(range(25)))
assert prices((Product.sku == "A-3") | (Product.price > 22)) == [24, 23, 3]
assert prices(Product.title % "run", ~(Product.price >= 6), Product.sku != "A-1") == [5, 3]
assert prices(Product.price << [1, 2, 30], Product.sku.startswith("A-2")) == [2]
Product.find(Product.price < 20).delete()
assert Product.find().count() == 5

for text, city in [(QUESTION, "Le Havre"), (UNRELATED, "Lyon")]:
    Note(text=text, place=Place(city=city), labels=["new", city], is_open=text == QUESTION, vector=embed(text)).save()
assert Note.find(Note.place.city == "Le Havre", Note.is_open == True).first().text == QUESTION  # noqa: E712
assert Note.find(Note.labels << ["Lyon"]).first().text == UNRELATED
nearest = KNNExpression(1, Note.vector, Note.distance, embed_all([PARAPHRASE]).tobytes())
assert [note.text for note in Note.find(knn=nearest).all()] == [QUESTION]
