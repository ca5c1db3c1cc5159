"""What deployments and moves do to the data of applications, in the simulator."""
