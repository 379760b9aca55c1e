apiVersion: v2
name: highwater
description: Change data capture, as one server with a volume or several servers on Apache Kafka
type: application
version: 0.7.0
appVersion: "0.7.0"
