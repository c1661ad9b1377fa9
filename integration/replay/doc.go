// Package replay measures reads of history on real processes, with an object store as distant as S3
// and with delayed links between servers. Its benchmarks are `make bench PARTS=replay`.
//
// Every read is compared with what was written. The figures go to reports, whose goals are in
// infra/bench/goals. integration/bench/README.md has the method.
package replay
