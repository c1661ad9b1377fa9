apiVersion: v2
name: ursula
description: A cluster of Ursula, a server for the Durable Streams Protocol
type: application
version: 0.11.0
kubeVersion: ">=1.27.0-0"
