"""Tests of `hark sub --post`, whose receivers verify requests with the library of Standard Webhooks."""
