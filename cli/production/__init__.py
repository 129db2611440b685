"""Commands that train and evaluate generators, and that generate and cluster synthetic faces."""
