"""Static checks of the code and the documentation."""

# suite: part=lint static lint
