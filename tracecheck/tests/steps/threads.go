// Plays a run for the recorder: threads replicate, a snapshot is sent, and a server restarts.
package main

import (
	"sync"

	"example/steps"
)

const LOST = 0
const threads, rounds = 4, 25

type put struct{ Value *int }

type entry struct{ term, value int }

// Each call returns another pointer.
func (e entry) command() put { return put{&e.value} }

type server struct {
	steps.Recorder
	state steps.State
	log   []entry
}

func start(me int, state steps.State, log []entry) *server {
	s := &server{state: state, log: log}
	s.state.Role, s.state.CommitIndex = "follower", 0
	s.Start("run", me, steps.Numbers(3), func() steps.State {
		s.state.Log = s.log
		return s.state
	}, func(e interface{}) (int, interface{}) { return e.(entry).term, e.(entry).command() })
	return s
}

func (s *server) step(received string, handle func()) {
	s.Lock()
	defer s.Unlock()
	s.Receive(received)
	handle()
}

func replicate(a, b *server) {
	var id string
	var log []entry
	a.step("", func() {
		a.log = append(a.log, entry{1, len(a.log)})
		log = append(log, a.log...)
		id = a.Send("AppendEntries", 1, 1,
			steps.Fields{"prevLogIndex": 0, "prevLogTerm": 0, "entries": log, "leaderCommit": 0})
	})
	b.step(id, func() {
		if len(log) > len(b.log) {
			b.log = log
		}
		id = b.Reply(id, 1, true)
	})
	a.step(id, func() {
		for ; a.state.CommitIndex < len(log); a.state.CommitIndex++ {
			a.Apply(a.state.CommitIndex+1, log[a.state.CommitIndex].command())
		}
	})
}

func main() {
	empty := steps.State{VotedFor: -1}
	a, b, c := start(0, empty, nil), start(1, empty, nil), start(2, empty, nil)
	var id string
	a.step("", func() {
		a.state.Term, a.state.Role, a.state.VotedFor = 1, "candidate", 0
		id = a.Send("RequestVote", 1, 1, nil)
	})
	b.step(id, func() {
		b.state.Term, b.state.VotedFor = 1, 0
		id = b.Reply(id, 1, true)
	})
	a.step(id, func() { a.state.Role = "leader" })

	var done sync.WaitGroup
	done.Add(threads)
	for i := 0; i < threads; i++ {
		go func() {
			defer done.Done()
			for round := 0; round < rounds; round++ {
				replicate(a, b)
			}
		}()
	}
	done.Wait()

	a.step("", func() {
		a.state.SnapshotIndex, a.state.SnapshotTerm, a.log = 50, 1, a.log[50:]
		id = a.Send("InstallSnapshot", 2, 1, steps.Fields{"lastIncludedIndex": 50})
	})
	c.step(id, func() {
		c.state.Term, c.state.SnapshotIndex, c.state.SnapshotTerm, c.state.CommitIndex = 1, 50, 1, 50
		c.ApplySnapshot(50, 1)
		c.Reply(id, 1, true)
	})

	b.log = b.log[:threads*rounds-LOST]
	for me, s := range []*server{a, b, c} {
		start(me, s.state, s.log)
	}
}
