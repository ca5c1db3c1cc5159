"""What commands print: tables, colours and progress in a terminal, plain text in a pipe."""
