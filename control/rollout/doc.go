// Package rollout performs a rolling restart: it restarts the nodes of a cluster one at a time, for
// example with a new binary or configuration, while the cluster keeps serving.
//
// A rollout is driven by a plan, a file that lists the steps and marks the completed ones. A step
// is complete when its result can be observed, even if an operator did it by hand. Every step
// checks first and acts only if needed, so a plan can be reviewed, executed, inspected, and resumed
// after an interruption at any point.
//
// Invariants:
//   - a node is stopped only when all other members are reachable, store entries, have caught up
//     and are not stopping;
//   - it then leads no group, unless disk pressure leaves it without a successor;
//   - a restarted node is not stopped again: the plan records the boot id of the process to stop
//     (Node.Boot), which tells it from later processes of the same node;
//   - a rollout takes down at most one node at a time.
//
// The package does not know how nodes are started: either the caller supplies a command, or a
// supervisor starts them.
package rollout
