"""The Raft core against the rules of the paper and of Ongaro's dissertation; each test names its section."""
