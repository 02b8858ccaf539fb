"""The emulated AWS: moto behind a gateway, and what moto lacks."""
