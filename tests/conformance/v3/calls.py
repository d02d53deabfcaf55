"""Makes single gRPC calls from keyword arguments."""

from typing import Any

import grpc

from tests.conformance.v3.player import Player, messages_of, path_of


def ask(player: Player, method: str, metadata=(), **fields) -> Any:
    request, response = messages_of(method)
    message = request(**fields).SerializeToString()
    return response.FromString(player.ask(path_of(method), message, metadata))


def failure(player: Player, method: str, metadata=(), **fields) -> tuple[str, str] | None:
    try:
        ask(player, method, metadata, **fields)
    except grpc.RpcError as error:
        return error.code().name, error.details()
    return None
