"""Makes gRPC calls to a member on a new connection."""

from tests.conformance.v3.player import Player, path_of


def call(member, method, *requests):
    with Player(member.client_url) as player:
        return [player.ask(path_of(method), each.SerializeToString()) for each in requests][-1]
