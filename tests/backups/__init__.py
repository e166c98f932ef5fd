import pytest

pytest.register_assert_rewrite("backups.stores")
