"""How the services and jobs of an application start, are replaced and end, in the simulator."""
