"""Tests of the shipper, mostly through real members and a directory."""
