// Package terraform tests the modules and examples in terraform/ with the terraform program and the
// real providers. moto plays AWS on loopback: neither AWS nor a registry is asked. install.sh
// installs all of these.
//
// The rehearsals (rehearsal_test.go) also run the applied state, in namespaces without a route to
// the outside. Machines boot from their user data, and an edge and the function start with their
// environments. Only the agents' intervals are shorter. A call that a role's policies deny fails
// the test.
//
// What the tests cannot know: what AWS refuses and moto accepts, and where AWS differs from their
// models of IAM, the load balancer, Auto Scaling, Systems Manager, Lambda, systemd and the
// collectors. Security groups, the bucket's policy, the instance store and the evaluation of alarms
// have no model.
package terraform
