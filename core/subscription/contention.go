package subscription

import "time"

// patience is the number of conflicts after which a change makes the subscription's reports wait.
const patience = 2

// contender is a change other than a report. A worker's commits may follow each other without a pause, so a change that
// takes longer to prepare would never succeed.
type contender struct {
	manager *Manager
	id      string
	tries   int
	began   time.Time // the last try
}

// begin is called once in each try. A report may be under way already, so the others wait for as long as three tries take.
func (c *contender) begin() {
	if c.tries++; c.tries > patience {
		until := time.Now().Add(min(3*time.Since(c.began), maxReportWait))
		c.manager.tell(func(s *scheduler) {
			if e := s.entries[c.id]; e != nil && until.After(e.contended) {
				e.contended = until
			}
		})
	}
	c.began = time.Now()
}

// insisting returns stage for a change that prevails over reports.
func (m *Manager) insisting(id string, stage func(*draft) error) func(*draft) error {
	c := contender{manager: m, id: id}
	return func(d *draft) error {
		c.begin()
		return stage(d)
	}
}
