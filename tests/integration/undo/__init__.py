"""Undoes drawn accidents with the commands that `etcdpy backup log` lists, and checks the result.

`programs` and `accidents` write a history in virtual time. `history` applies it twice, with and
without the accidents, and ships the former. `checking` starts a member from that backup, and runs
the commands of the accidents' directories. `oracle` judges their output and the member's keys.
"""
