"""Recovers the serial numbers of a file's records, whose checksums reveal only the low 32 bits.

The upper bits are exact for the available changes, and for each older version that a later file
links to. Nothing refers to the other versions, so any ascending numbers are consistent. The most
likely ones are chosen: whole multiples of 2**32 are skipped where most revisions are missing.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Final, NamedTuple

from etcdpy.mvcc.encoded_kv import read_key_metadata
from etcdpy.mvcc.engine.batch import checksum_function
from etcdpy.mvcc.engine.checksums import Inverse

_PERIOD: Final = 1 << 32
#: Half a period of versions never fits into fewer revisions, so such a gap means a damaged record.
_GAP_REVISIONS_MIN: Final = 1 << 15


class Place(NamedTuple):
    """The serial number and the revision of a version."""

    serial: int
    revision: int


class Successor(NamedTuple):
    """A version in a later file. `previous` is the serial number in its link."""

    place: Place
    key: bytes
    previous: int


class Clues(NamedTuple):
    """What is known of a file's serial numbers. The first three fields are the store's totals."""

    first_serial: int
    end_serial: int
    swept: int
    #: Yields the versions of all later files, and None in place of each part that is unreadable.
    successors: Callable[[], Iterator[Successor | None]]
    #: Returns the serial number at a position, if the file is loaded. No other clue is then needed.
    serial_at: Callable[[int], int] | None = None


def find_serials(
    versions: Sequence[tuple[int, bytes]], is_crc32c: bool, before: Place, clues: Clues
) -> list[int] | None:
    """Return the serial numbers of the records that follow `before`, or None if one is damaged.

    Any checksum yields some number, but a damaged record's falls outside the ascending sequence.
    """
    places = _find_lowest(versions, is_crc32c, before, clues.end_serial)
    if places is None:
        return None
    if clues.end_serial <= _PERIOD:
        return [place.serial for place in places]
    keys = [read_key_metadata(version)[0] for _, version in versions]
    return _add_upper_bits(places, keys, before, clues)


def _add_upper_bits(
    places: list[Place], keys: list[bytes], before: Place, clues: Clues
) -> list[int] | None:
    links, after = _read_successors(set(keys), clues)
    serials: list[int] = []
    unplaced = [before]  # the last version whose serial number is certain, and those since
    for at, (lowest, revision) in enumerate(places):
        serial = clues.first_serial + (lowest - clues.first_serial) % _PERIOD
        if revision > clues.swept and serial >= clues.end_serial:
            return None
        if revision < clues.swept or serial >= clues.end_serial:  # not an available change
            serial = links.get((keys[at], lowest % _PERIOD), 0)
        unplaced.append(_lowest_after(unplaced[-1], lowest, revision))
        if serial:  # 0 means that nothing reveals its upper bits
            if serial < unplaced[-1].serial:
                return None
            serials += _stretch(unplaced, serial)
            unplaced = [Place(serial, revision)]
    if after is None or len(unplaced) == 1:
        return serials + [place.serial for place in unplaced[1:]]
    unplaced.append(_lowest_after(unplaced[-1], *after))
    if after.serial < unplaced[-1].serial or _is_implausible(unplaced[-2], unplaced[-1]):
        return None
    return serials + _stretch(unplaced, after.serial)[:-1]


def _find_lowest(
    versions: Sequence[tuple[int, bytes]], is_crc32c: bool, place: Place, end_serial: int
) -> list[Place] | None:
    """Return the lowest ascending serial numbers after `place` that match the checksums."""
    checksum = checksum_function(is_crc32c)
    places = []
    inverses: dict[int, Inverse] = {}  # by the size of the version
    for stored, version in versions:
        low_bits = (place.serial + 1) % _PERIOD
        if checksum(low_bits, version) != stored:  # a rewrite has left a gap
            if len(version) not in inverses:
                inverses[len(version)] = _invert(is_crc32c, version)
            low_bits = inverses[len(version)].solve(checksum(0, version) ^ stored)
        _, revision, _, _ = read_key_metadata(version)
        previous = place
        place = _lowest_after(previous, low_bits, revision)
        if place.serial >= end_serial or (previous.serial and _is_implausible(previous, place)):
            return None
        places.append(place)
    return places


def _invert(is_crc32c: bool, version: bytes) -> Inverse:
    checksum = checksum_function(is_crc32c)
    return Inverse(lambda initial: checksum(initial, version))


def _lowest_after(previous: Place, serial: int, revision: int) -> Place:
    """Return the first place after `previous` that has the low bits of `serial`."""
    return Place(previous.serial + 1 + (serial - previous.serial - 1) % _PERIOD, revision)


def _is_implausible(previous: Place, place: Place) -> bool:
    is_far = place.serial - previous.serial >= _PERIOD // 2
    return is_far and place.revision - previous.revision < _GAP_REVISIONS_MIN


def _read_successors(
    keys: set[bytes], clues: Clues
) -> tuple[dict[tuple[bytes, int], int], Place | None]:
    """Return the links to old versions, by key and low bits, and the place after the file."""
    links: dict[tuple[bytes, int], int] = {}
    after: Place | None = Place(clues.first_serial, clues.swept)
    for at, successor in enumerate(clues.successors()):
        if at == 0:
            after = None if successor is None else successor.place
        if successor and successor.key in keys and 0 < successor.previous < clues.first_serial:
            links.setdefault((successor.key, successor.previous % _PERIOD), successor.previous)
    return links, after


def _stretch(places: list[Place], last_serial: int) -> list[int]:
    """Return the serial numbers of all places but the first, shifted to end at `last_serial`.

    The shift begins where the most revisions are missing between two places.
    """
    surplus = last_serial - places[-1].serial
    positions = range(1, len(places))
    gap = max(positions, key=lambda at: places[at].revision - places[at - 1].revision)
    return [places[at].serial + (surplus if at >= gap else 0) for at in positions]
