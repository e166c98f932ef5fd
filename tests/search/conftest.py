from documents.conftest import node, shared_node

__all__ = ["node", "shared_node"]
