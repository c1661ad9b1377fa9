// Package compat tests that programs written for the last release keep working.
//
// It takes the release from git history, and runs that release's own tests, unchanged, with the
// program under test as their server: those of the SDK, the examples, the official clients, the
// Python package and the Go client. The tests of the examples also run with the current SDK.
// Third-party packages are those that make has installed in this checkout.
//
// A long run has every test that leftOut does not name. All must pass, except those in exceptions.
//
// It also compares the public APIs of the clients with those of the last release.
package compat

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

const _ = testtier.Processes | testtier.StartFirst

func TestMain(m *testing.M) { harness.Main(m) }

func TestProgramsOfTheLastRelease(t *testing.T) {
	testtier.In(t, testtier.Releases)
	t.Parallel()
	own := checkOut(t)
	buildSDK(t, own)
	installSDK(t, own, own)
	clients := compile(t, filepath.Join(own, clientDir))

	upgraded := checkOut(t)
	installSDK(t, harness.Path(t), upgraded)
	examples := suite{program: clients.program, dir: filepath.Join(upgraded, clientDir)}

	runGroup(t, "clients", clients, "^Test")
	runGroup(t, "current-sdk", examples, "^Test(Examples|[A-Z][a-z]+Example)$")
	runGroup(t, "go", compile(t, isolateGoClientTests(t, own)), "^Test")
	if testtier.IsLong() {
		manual := compile(t, filepath.Join(own, "integration/manual"))
		t.Run("manual", func(t *testing.T) {
			harness.ParallelBusy(t)
			manual.mustPass(t, run{tests: []string{goProgramTest}})
		})
	}
}

// goProgramTest builds and runs the Go program in a release's manual.
const goProgramTest = "TestExamples/reading"

// runGroup runs the tests of a suite that match a pattern. Each has a process of its own, as has
// each exception.
func runGroup(t *testing.T, group string, s suite, pattern string) {
	skipped := leftOut()
	for _, e := range exceptions() {
		if e.group != group {
			continue
		}
		skipped = append(skipped, e.test)
		if isSelected(group, e.test) {
			t.Run(group+"/exception/"+e.test, func(t *testing.T) {
				parallel(t, e.test)
				e.check(t, s)
			})
		}
	}
	tests := testtier.Scale(usual()[group], s.list(t, pattern))
	parts := map[string][]string{}
	for _, test := range tests {
		if !slices.Contains(skipped, test) {
			top, _, _ := strings.Cut(test, "/")
			parts[top] = append(parts[top], test)
		}
	}
	for top, tests := range parts {
		t.Run(group+"/"+top, func(t *testing.T) {
			parallel(t, top)
			s.mustPass(t, run{tests: tests, skipped: skipped})
		})
	}
}

// parallel waits until a test of a release may start.
func parallel(t *testing.T, test string) {
	top, _, _ := strings.Cut(test, "/")
	browsers := []string{"TestBrowser", "TestChatExample", "TestEngines", "TestExamples", "TestSDKInChromium", "TestTextExample"}
	if slices.Contains(browsers, top) {
		harness.ParallelBrowser(t)
	} else {
		harness.ParallelBusy(t)
	}
}

// isSelected reports whether this run includes a test or subtest.
func isSelected(group, test string) bool {
	return testtier.IsLong() || slices.ContainsFunc(usual()[group], func(selected string) bool {
		return strings.HasPrefix(test+"/", selected+"/")
	})
}

// usual returns the tests of a run that is not long, by group. The names are those of the last
// release.
func usual() map[string][]string {
	return map[string][]string{
		"clients": {
			"TestSDKBasics/cluster/client", "TestSDKBasics/node/providers", "TestChatHandler", "TestSDK/node/official",
			"TestSDKSubscriptions/webhook", "TestSDKSubscriptions/shared_cases_of_workers", "TestPythonPackage/system",
		},
		"current-sdk": {"TestExamples"},
		"go": {
			"TestTheGoClientUsesTheExtensions", "TestTheGoClientFollowsManyStreamsWithRenewedURLs", "TestTheGoClientListsAndWatchesAttributes",
		},
	}
}

// leftOut returns the tests in which no program of a release meets the server under test.
func leftOut() []string {
	return []string{
		// These have a fake server, or none.
		"TestSDK/node/gather", "TestSDK/node/slow", "TestSDK/node/types", "TestSDK/node/imports",
		// These start earlier servers or pages.
		"TestChatPageOfRelease", "TestChatRollingDeploy", "TestCheckOfReleases", "TestSDKWithReleases",
		"TestSDKSubscriptions/worker_with_0.4",
		// These need Node 20 or Python 3.11, and repeat other tests.
		"TestSDKOnTheOldestNode", "TestPythonPackage/3.11", "TestPythonPackageSubjects/3.11", "TestPythonWorker/3.11",
		"TestPythonWorkersPassTheSharedCases/sync_on_3.11",
		// These skip themselves, because a release's tests run at their usual size.
		"TestAssistantUI", "TestChatReplayCPU",
		// The console comes from the server.
		"TestConsole",
	}
}
