"""The actors that copy pushed images, deliver them to the engine, and remove images that are not used."""
