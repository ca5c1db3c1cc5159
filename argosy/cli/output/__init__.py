"""What commands print: tables, colours and progress in a terminal, and plain text in a pipe.

A command describes its result as an ``Answer`` of ``show.py``, which prints it as a table for a person, as plain
columns for a pipe, or as JSON. ``screen.py`` draws the colours and progress bars with the library rich. Import it
lazily, because loading rich takes longer than most commands. Text from outside, such as names and logs, must never
control the user's terminal, so ``terminal.py`` escapes its control characters, whichever command prints it. Files and
pipes get them, except in tables. Read ``show.py`` first.
"""
