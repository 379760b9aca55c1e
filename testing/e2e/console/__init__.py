"""Tests the web console and `highwater status` in headless Chromium, with PostgreSQL and a SIMULATED Oracle."""

# suite: part=console full needs=chromium packages=playwright==1.66.1,websockets==17.4
