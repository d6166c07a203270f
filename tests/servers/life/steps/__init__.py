"""The steps and checks of a life. Each module here is loaded."""
