package stream

import (
	"bytes"
	"testing"

	"ursula/core/base/feature"
)

func creationBy(id string) *Command {
	return &Command{
		Op: OpCreate, Name: "v1/a/s", ContentType: "application/json", Expiry: Forever(), Now: 1,
		Data: []byte("1,\n"), Producer: Producer{ID: id},
	}
}

func TestACreationWithAProducerNeedsItsFeatureVersionAndIsNotResent(t *testing.T) {
	if c := creationBy("p"); c.MinFeatureVersion() != feature.CreateProducer || c.Resendable() {
		t.Errorf("it needs version %d; resendable: %t", c.MinFeatureVersion(), c.Resendable())
	}
}

// Replicas of release 0.8 ignore the producer, and all replicas must agree.
func TestAnEarlierGroupIgnoresTheProducerOfACreation(t *testing.T) {
	var snapshots [2][]byte
	for i, id := range []string{"", "p"} {
		m := NewMachine(0)
		m.featureVersion = feature.CreateProducer - 1
		if r, _ := m.Apply(creationBy(id), nil); !r.Created || r.Producer.ID != "" {
			t.Fatalf("producer %q: %+v", id, r)
		}
		snapshots[i] = snapshotOf(t, m)
	}
	if !bytes.Equal(snapshots[0], snapshots[1]) {
		t.Error("the producer has changed the state")
	}
}

func TestTheTemporaryProducerOfACreationCountsAndExpires(t *testing.T) {
	x := &sharedStream{T: t, m: NewMachine(0), now: 1, limits: Limits{1}}
	r, _ := x.m.Apply(creationBy(temporaryID(0)), nil)
	x.want(r, nil, false)
	limit := x.limits.TemporaryProducers()
	for i := 1; i < limit; i++ {
		x.want(x.append(temporaryID(i), 0), nil, false)
	}
	x.want(x.append(temporaryID(limit), 0), ErrTooManyTemporaryProducers, false)
	x.want(x.append(temporaryID(0), 0), nil, true)
	x.wait(producerRetention)
	x.want(x.append("ordinary", 0), nil, false)
	x.want(x.append(temporaryID(0), 0), nil, false)
}
