"""An MQTT client that sends raw packets."""
