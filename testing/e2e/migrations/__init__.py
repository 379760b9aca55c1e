"""Runs migrations on a source database while `highwater replicate` copies it, and compares the target with it.

`history` draws the steps, `statements` turns them into SQL, `replication` runs them, and `compare` judges the result.
`move` cuts the pipeline over and reverses it. `replay` repeats and shrinks a history that failed.
"""
