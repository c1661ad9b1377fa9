package group

import "time"

const (
	// sampleSize is the number of appends over which a rate is measured, with an error of about
	// 10%.
	sampleSize = 128
	// busySample is the longest that a sample takes on a busy node.
	busySample = sampleSize * time.Second / busyRate
	// trustedSamples is the number of samples with ticks after which the rate is measured without
	// them again.
	trustedSamples = 64

	firstPause, longestPause = 250 * time.Millisecond, 16 * time.Second
)

// demand decides whether appends wait for ticks. They do while they arrive at busyRate or faster,
// and the traffic is heavy or the node is short of CPU, unless ticks lower the rate by a third.
// Such a drop indicates closed-loop writers that rotate over many streams, and disables ticks with
// exponential backoff.
type demand struct {
	traffic  traffic
	shortage shortage

	count    int           // appends in the current sample
	began    time.Time     // start of the current sample
	samples  int           // consecutive samples that completed in time
	previous time.Duration // duration of the last sample

	allowed  time.Duration // longest duration of a sample with ticks; 0 while ticks are off
	pause    time.Duration // length of the pause after the last failed trial
	resuming time.Time     // when the pause ends
}

// add counts appends, and reports whether they should wait for a tick.
func (d *demand) add(appends int, now time.Time) bool {
	took := now.Sub(d.began)
	d.count += appends
	d.traffic.add(appends, now)
	switch {
	case d.allowed > 0 && took > d.allowed:
		d.pause = min(max(2*d.pause, firstPause), longestPause)
		d.allowed, d.resuming = 0, now.Add(d.pause)
		d.count, d.began, d.samples = 0, now, 0
	case d.allowed == 0 && took > busySample:
		d.count, d.began, d.samples = 0, now, 0
	case d.count >= sampleSize:
		d.endSample(took*sampleSize/time.Duration(d.count), now)
	}
	return d.allowed > 0
}

func (d *demand) endSample(took time.Duration, now time.Time) {
	shorter := min(took, d.previous) // one of the two may include a pause of the writers
	d.count, d.began, d.previous = 0, now, took
	d.samples++
	switch {
	case !d.shortage.lasts(now) && !d.traffic.heavy:
		d.allowed = 0
	case d.allowed > 0:
		d.pause = 0
		if d.samples%trustedSamples == 0 {
			d.allowed = 0
		}
	case d.samples > 1 && !now.Before(d.resuming):
		// The first sample may have begun before the load.
		d.allowed = shorter * 3 / 2
	}
}
