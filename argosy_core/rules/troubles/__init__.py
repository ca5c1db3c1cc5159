"""What is wrong with a cluster now: the rules that ``argosy doctor``, the console and notifications share."""
