import pytest

pytest.register_assert_rewrite("durability.datasets", "durability.logs", "durability.soak_clients")
