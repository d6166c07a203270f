"""Adapts Rayft to the operating system, the interpreter and the libraries that it runs on."""
