//go:build unix

package coldobject_test

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/stream"
)

// BenchmarkCompression builds and reads an object of 8 MiB. docs/reference/benchmarks.md has the
// results.
func BenchmarkCompression(b *testing.B) {
	tokens := tokens(b)
	for _, format := range tokenFormats() {
		b.Run(format.name, func(b *testing.B) { benchmarkObject(b, tokenRanges(format, tokens, 8<<20)) })
	}
	b.Run("Random", func(b *testing.B) {
		ranges := make([]coldobject.Range, 512)
		for i := range ranges {
			ranges[i] = text(stream.Name(fmt.Sprint("v1/s", i)), 1, 0, noise(i, 16<<10))
		}
		benchmarkObject(b, ranges)
	})
}

func benchmarkObject(b *testing.B, ranges []coldobject.Range) {
	messages := 0
	for _, r := range ranges {
		messages += len(r.Ends)
	}
	for _, name := range []string{"BuildPlain", "Build"} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(dataOf(ranges))
			b.ReportAllocs()
			var s *coldobject.Object
			defer reportCPU(b, cpuTime(b))
			for b.Loop() {
				var err error
				if s, err = coldobject.Build(nil, id, ranges); err != nil {
					b.Fatal(err)
				}
				if name == "Build" {
					if err := s.Compress(); err != nil {
						b.Fatal(err)
					}
				}
			}
			b.ReportMetric(100*float64(s.Size)/float64(dataOf(ranges)), "%stored")
			b.ReportMetric(float64(dataOf(ranges))/float64(messages), "B/message")
		})
	}
	_, object := compress(b, id, ranges)
	for _, length := range []uint64{256, 128 << 10} { // a message, and a piece of a page
		b.Run(fmt.Sprint("Read", length), func(b *testing.B) {
			r, buf, at := coldobject.NewReader(), make([]byte, coldobject.Space(0, length)), uint64(0)
			b.SetBytes(int64(length))
			b.ReportAllocs()
			defer reportCPU(b, cpuTime(b))
			for b.Loop() {
				if _, err := r.Read(b.Context(), object, id, at, length, buf); err != nil {
					b.Fatal(err)
				}
				at = (at + 128<<10) % (8 << 20)
			}
		})
	}
}

// reportCPU reports the process's CPU time, which includes garbage collection and excludes the
// waits on a busy machine.
func reportCPU(b *testing.B, before time.Duration) {
	b.ReportMetric(float64(cpuTime(b)-before)/float64(b.N), "cpu-ns/op")
}

func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
