package pulse

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// openBeats is how many heartbeats to one peer may be without an answer.
	openBeats = 2
	// answerShare of the timeout is how long a heartbeat's answer is waited for before the peer's habits are asked.
	answerShare = 8
	// restShare of the timeout lies between two heartbeats to a peer, unless the leader hurries.
	restShare = 2
)

type outcome struct {
	answer raft.AppendEntriesResponse
	err    error
}

// beats are a leader's heartbeats to one peer, for one term. Safe for concurrent use.
type beats struct {
	pulse *Pulse
	term  uint64

	mu sync.Mutex // guards what follows
	// open are those without an answer.
	open int
	// sent is when the last one went out.
	sent time.Time
	// mute until: nothing was heard for so long that a leader who goes on sending would keep the others from electing one who hears.
	mute time.Time
	// heard is when the last answer came; zero before the first.
	heard  time.Time
	silent silences
	// last is how the last one ended, news is closed when the next does.
	last outcome
	// answer is the last that came; before the first that of a follower, which the peer is taken for.
	answer raft.AppendEntriesResponse
	news   chan struct{}
}

func newBeats(p *Pulse, term uint64) *beats {
	return &beats{pulse: p, term: term, news: make(chan struct{}), answer: raft.AppendEntriesResponse{Term: term, Success: true}}
}

// rest waits until the next heartbeat is due, or done is closed. That is at a multiple of the interval by the clock, so that a
// leader wakes once for all its peers: waking is most of what a heartbeat costs. One that is overdue goes at once.
func (b *beats) rest(done <-chan struct{}) {
	if b.pulse.hurries() {
		return
	}
	every := b.pulse.cfg.Timeout / restShare
	b.mu.Lock()
	left := every - b.sent.Sub(b.sent.Truncate(every)) - time.Since(b.sent) // a clock that is set makes it no longer
	b.mu.Unlock()
	due := time.NewTimer(left)
	defer due.Stop()
	select {
	case <-due.C:
	case <-done:
	}
}

// beat is send, for as long as the term lasts. Raft hands a refusal to the VerifyLeader that waits for it, and steps down
// for that even from a later term.
func (b *beats) beat(ask func() (raft.AppendEntriesResponse, error)) (raft.AppendEntriesResponse, error) {
	answer, err := b.send(ask)
	if err == nil && !answer.Success && !b.pulse.leads(b.term) {
		return raft.AppendEntriesResponse{}, errDeposed
	}
	return answer, err
}

// send sends a heartbeat, unless too many are without an answer, and says whether the peer is there: no error when any of them is
// answered in time, or when the peer has been as late before. Raft gets the last answer again then: its VerifyLeader, which reads
// must never rely on, would take it for a new one.
func (b *beats) send(ask func() (raft.AppendEntriesResponse, error)) (raft.AppendEntriesResponse, error) {
	now := time.Now()
	b.mu.Lock()
	if now.Before(b.mute) {
		defer b.mu.Unlock()
		return b.last.answer, b.last.err
	}
	news := b.news
	if b.open < openBeats {
		b.open, b.sent = b.open+1, now
		b.pulse.calls.Go(func() {
			answer, err := ask()
			b.end(now, answer, err)
		})
	}
	b.mu.Unlock()

	late := time.NewTimer(b.pulse.cfg.Timeout / answerShare)
	defer late.Stop()
	select {
	case <-news:
	case <-late.C:
		b.pulse.hurry(now)
		if b.excused() {
			b.mu.Lock()
			defer b.mu.Unlock()
			return b.answer, nil
		}
		<-news // every call has a deadline
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.last.answer, b.last.err
}

func (b *beats) end(began time.Time, answer raft.AppendEntriesResponse, err error) {
	now := time.Now()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.open--
	b.last = outcome{answer, err}
	if err != nil {
		b.pulse.hurry(now)
		if now.Sub(began) >= b.pulse.cfg.Timeout {
			b.mute = now.Add(b.pulse.cfg.Timeout)
		}
	} else {
		if !b.heard.IsZero() && b.pulse.leads(b.term) { // else the silence had another end
			b.silent.add(now, now.Sub(b.heard))
			b.pulse.answered(now)
		}
		b.heard, b.mute, b.answer = now, time.Time{}, answer
	}
	close(b.news)
	b.news = make(chan struct{})
}

// lately says whether the peer was heard within most of the timeout: they are heard at least once in it.
func (b *beats) lately() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return time.Since(b.heard) < b.pulse.cfg.Timeout*7/10
}

// excused says whether the peer's silence is short, or one that it has ended before.
func (b *beats) excused() bool {
	now := time.Now()
	b.mu.Lock()
	defer b.mu.Unlock()
	silent := now.Sub(b.heard)
	return !b.heard.IsZero() && silent < bearable(b.silent.longest(now), b.pulse.cfg.Timeout)
}
