"""The Kafka destination."""
