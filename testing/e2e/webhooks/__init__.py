"""Tests the HTTP sink. The Standard Webhooks library verifies its signatures."""

# suite: part=webhooks packages=standardwebhooks==1.4.2
