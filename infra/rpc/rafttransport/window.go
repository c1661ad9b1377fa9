package rafttransport

import (
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/base/dirty"
)

// A follower syncs once for each request, and handles votes in the same queue. With a full
// pipeline, one whose syncs take 300 ms would answer a vote after 10 s. So a follower that takes
// longer than lateAnswer gets only lateInflight requests at a time, and Raft puts more entries into
// each. A backlog would fill the pipeline before the first answer, so its window starts at
// lateInflight, and grows by one with each answer.
const (
	lateAnswer   = 100 * time.Millisecond
	lateInflight = 2
)

// noteAnswer records how long a follower took to answer a request for entries.
func (g *Group) noteAnswer(peer string, took time.Duration) {
	if _, late := g.late.Load(peer); late && took <= lateAnswer {
		g.late.Delete(peer)
	} else if !late && took > lateAnswer {
		g.late.Store(peer, nil)
	}
}

// isBacklog reports whether a request has entries that were committed without its recipient.
func isBacklog(r *raft.AppendEntriesRequest) bool {
	return len(r.Entries) > 0 && r.Entries[0].Index <= r.LeaderCommitIndex
}

// congested reports whether the next request must wait for an answer. mu is held.
func (p *pipeline) congested(backlog bool) bool {
	unanswered, oldest := 0, time.Time{}
	for _, f := range p.queue {
		if f.ready {
			continue
		}
		unanswered++
		if unanswered == 1 {
			oldest = f.start
		}
	}
	if unanswered < lateInflight {
		return false
	}
	_, late := p.g.late.Load(p.c.Peer().Node)
	return backlog && unanswered >= lateInflight+p.backlogAnswers || late || time.Since(oldest) > lateAnswer
}

// awaitWindow returns once the pipeline is not congested, or has ended.
func (p *pipeline) awaitWindow(backlog bool) {
	for {
		p.mu.Lock()
		congested := p.congested(backlog)
		p.mu.Unlock()
		if !congested {
			return
		}
		select {
		case <-p.answered:
		case <-p.ended:
			return
		}
	}
}

// noteAnswer is called for each answered future. mu is held.
func (p *pipeline) noteAnswer(f *future) {
	p.backlogAnswers++
	if !isBacklog(f.args) {
		p.backlogAnswers = 0
	}
	p.g.noteAnswer(p.c.Peer().Node, time.Since(f.start))
	dirty.Wake(p.answered)
}
