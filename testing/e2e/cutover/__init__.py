"""Tests of `highwater pipeline cutover` between two servers."""
