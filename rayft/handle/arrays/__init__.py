"""The handle's methods for subgraphs, samples and the batches of a training loop."""
