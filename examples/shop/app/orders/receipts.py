from pathlib import Path


def write(number, item):
    Path(f"/receipts/{number}.txt").write_text(f"Order {number}: {item}\n")
