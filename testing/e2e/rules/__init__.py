"""The rules and masks of streams and webhooks, compared with real databases."""
