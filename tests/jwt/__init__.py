"""Tests of logins with JSON Web Tokens. See README.md."""
