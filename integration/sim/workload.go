package sim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"
)

// simulate runs faults against a started cluster, and checks that acknowledged appends survive.
func simulate(c *Cluster) error {
	ctx, cancel := context.WithTimeout(context.Background(), c.Plan.Length)
	defer cancel()
	client, r := c.Client(), c.Plan.Rand("workload")
	client.Timeout = 20 * time.Second
	do := func(method, body string) (string, bool) {
		request, _ := http.NewRequest(method, pick(r, c.Servers()...).URL()+"/v1/stream/s", strings.NewReader(body))
		request.Header.Set("Content-Type", "text/plain")
		response, err := client.Do(request)
		if err != nil {
			return err.Error(), false
		}
		defer response.Body.Close()
		content, err := io.ReadAll(response.Body)
		return string(content), err == nil && response.StatusCode < 300
	}
	if text, ok := do("PUT", ""); !ok {
		return errors.New(text)
	}
	var faults sync.WaitGroup
	faults.Go(func() { c.InjectFaults(ctx, func(bool) {}) })
	var acknowledged []string
	for i := 0; sleep(ctx, 500*time.Millisecond); i++ {
		if _, ok := do("POST", fmt.Sprintf("<%d>", i)); ok {
			acknowledged = append(acknowledged, fmt.Sprintf("<%d>", i))
		}
	}
	faults.Wait()
	time.Sleep(time.Minute)
	content, _ := do("GET", "")
	for _, want := range acknowledged {
		var found bool
		if _, content, found = strings.Cut(content, want); !found {
			return fmt.Errorf("append %s is lost or out of order", want)
		}
	}
	c.Count("appends", len(acknowledged))
	return nil
}
