package subscription

import "slices"

// slots bounds the number of concurrent tasks. A tenant, and each name of a tenant, gets a slot
// only while it has fewer than are free, so that others find one: endpoints that hang delay mostly
// their own tenant's deliveries. The tenant "" stands for clients that may use every id. Only its
// names are limited.
type slots struct {
	free    int
	tenants map[string]*share // tenants that have or want slots
	turn    uint64            // number of tasks that have had to wait
}

// share is what one tenant has of the slots.
type share struct {
	taken   int
	byName  map[string]int
	waiting []waiter // oldest first
}

// waiter is a task that needs slots. It calls release at its end.
type waiter struct {
	tenant, name string
	size         int
	turn         uint64
	start        func(release func())
}

func newSlots(limit int) *slots { return &slots{free: limit, tenants: make(map[string]*share)} }

// take starts a task, now or as soon as there are slots.
func (s *slots) take(tenant, name string, size int, start func(release func())) {
	c := waiter{tenant, name, size, s.turn, start}
	if s.tenants[tenant] == nil {
		s.tenants[tenant] = &share{byName: make(map[string]int)}
	}
	if s.admits(tenant) && s.fits(c) {
		s.begin(c)
		return
	}
	s.turn++
	s.tenants[tenant].waiting = append(s.tenants[tenant].waiting, c)
}

func (s *slots) admits(tenant string) bool {
	return s.free > 0 && (tenant == "" || s.tenants[tenant].taken < s.free)
}

func (s *slots) fits(c waiter) bool { return s.tenants[c.tenant].byName[c.name] < s.free }

// begin may take more slots than are free, for a large task. The next one then starts when enough
// slots are back.
func (s *slots) begin(c waiter) {
	t := s.tenants[c.tenant]
	s.free -= c.size
	t.taken += c.size
	t.byName[c.name] += c.size
	c.start(func() { s.release(c) })
}

// release returns slots, and starts the waiting tasks that fit.
func (s *slots) release(c waiter) {
	t := s.tenants[c.tenant]
	s.free += c.size
	t.taken -= c.size
	t.byName[c.name] -= c.size
	if t.byName[c.name] == 0 {
		delete(t.byName, c.name)
	}
	if t.taken == 0 && len(t.waiting) == 0 {
		delete(s.tenants, c.tenant)
	}
	for t, i := s.next(); t != nil; t, i = s.next() {
		c := t.waiting[i]
		t.waiting = slices.Delete(t.waiting, i, i+1)
		s.begin(c)
	}
}

// next returns the waiting task to start: of the tenant with the fewest slots, and among equals the
// oldest one.
func (s *slots) next() (best *share, at int) {
	for tenant, t := range s.tenants {
		if !s.admits(tenant) {
			continue
		}
		i := slices.IndexFunc(t.waiting, s.fits)
		if i >= 0 && (best == nil || t.taken < best.taken || t.taken == best.taken && t.waiting[i].turn < best.waiting[at].turn) {
			best, at = t, i
		}
	}
	return best, at
}
