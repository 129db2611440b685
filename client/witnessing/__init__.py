"""Signs and records an administrator's votes to make a block final, either on request or automatically."""
