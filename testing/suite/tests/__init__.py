"""Tests of the runner, and of the script that CI runs."""
