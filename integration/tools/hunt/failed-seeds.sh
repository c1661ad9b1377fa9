#!/usr/bin/env bash
# The commands with which the hunt has found a fault that has since been fixed. `make gate` runs them from the root of
# the checkout. Add a command as the hunt has printed it, below a comment that names the fault, and never replace its seed.
