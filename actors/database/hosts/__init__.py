"""Which hosts may serve a cluster, what each one reports, and what an operator does next."""
