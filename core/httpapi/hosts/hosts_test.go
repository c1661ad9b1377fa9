package hosts

import "testing"

func TestOwnHosts(t *testing.T) {
	names := []string{"Streams.example"}
	for host, want := range map[string]bool{
		"127.0.0.1:4437": true, "192.0.2.7": true, "[::1]:4437": true, "[::1]": true,
		"LocalHost:4437": true, "localhost.": true, "app.localhost:4437": true, "streams.EXAMPLE.:443": true,
		"": false, "other.example:4437": false, "a.streams.example": false, "localhost.other.example": false,
		"notlocalhost": false, "127.0.0.1.other.example": false,
	} {
		if got := IsOwn(host, names); got != want {
			t.Errorf("%q: %t, want %t", host, got, want)
		}
	}
}

func TestAnOwnHostCostsNoAllocation(t *testing.T) {
	for _, host := range []string{"127.0.0.1:4437", "localhost:4437", "streams.example"} {
		if n := testing.AllocsPerRun(10, func() { IsOwn(host, []string{"streams.example"}) }); n > 0 {
			t.Errorf("%s: %v allocations", host, n)
		}
	}
}
