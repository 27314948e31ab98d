// Package steps records one Raft server's steps for tracecheck. It needs Go 1.15 or later.
package steps

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"time"
)

// Fields are the fields of a step or a message.
type Fields = map[string]interface{}

// State is a server's state. Log is a slice with the entries after the snapshot.
type State struct {
	Term, CommitIndex, SnapshotIndex, SnapshotTerm int
	Role                                           string
	VotedFor, Log                                  interface{}
}

// Recorder is the server's mutex: each Unlock ends a step. It records nothing before Start.
// Call its methods while holding the lock, except for Apply and ApplySnapshot.
type Recorder struct {
	sync.Mutex
	state                 func() State
	entry                 func(interface{}) (term int, command interface{})
	file                  *os.File
	me                    interface{}
	incarnation, step, id int
	last                  State
	terms                 []int // of the entries after last.SnapshotIndex
	facts                 Fields
	applyMu               sync.Mutex
	applied               []Fields
}

// Start records that the server has read its disk. An empty folder name turns recording off.
// voters is a slice of names; entry returns an entry's term and command, which is nil for a no-op.
func (r *Recorder) Start(folder string, me, voters interface{}, state func() State,
	entry func(interface{}) (int, interface{})) {
	if folder == "" {
		return
	}
	check(os.MkdirAll(folder, 0o777))
	for err := os.ErrExist; os.IsExist(err); {
		r.incarnation++
		path := filepath.Join(folder, fmt.Sprint(me, "-", r.incarnation, ".jsonl"))
		if r.file, err = os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o666); !os.IsExist(err) {
			check(err)
		}
	}
	r.me, r.state, r.entry = me, state, entry
	r.Set("voters", voters)
	r.Step()
}

// Unlock ends the step, and unlocks the server.
func (r *Recorder) Unlock() { r.Step(); r.Mutex.Unlock() }

// Set adds a field to the step, such as "timeout" or "synced".
func (r *Recorder) Set(field string, value interface{}) {
	if r.facts == nil {
		r.facts = Fields{}
	}
	r.facts[field] = value
}

// Receive records that the step handles the request or the reply with this ID.
func (r *Recorder) Receive(id string) {
	if r.facts["received"] != nil {
		r.Step()
	}
	if id != "" {
		r.Set("received", id)
	}
}

// Send records a request to one server, and returns the ID to put into it.
func (r *Recorder) Send(kind string, to interface{}, term int, fields Fields) string {
	if r.file == nil {
		return ""
	}
	r.id++
	id := fmt.Sprint(r.me, "-", r.incarnation, "-", r.id)
	message := Fields{"id": id, "type": kind, "to": to, "term": term}
	for name, value := range fields {
		if message[name] = value; name == "entries" && value != nil {
			message[name] = r.entries(reflect.ValueOf(value), 0)
		}
	}
	sent, _ := r.facts["sent"].([]Fields)
	r.Set("sent", append(sent, message))
	return id
}

// Reply records the reply to a request, and returns the ID to put into it.
func (r *Recorder) Reply(request string, term int, ok bool) string {
	return r.Send("Reply", nil, term, Fields{"request": request, "ok": ok})
}

// Apply records that the service is about to receive an entry.
func (r *Recorder) Apply(index int, command interface{}) {
	r.apply(Fields{"index": index, "command": digest(command)})
}

// ApplySnapshot records that the service is about to load a snapshot.
func (r *Recorder) ApplySnapshot(index, term int) {
	r.apply(Fields{"snapshot": Fields{"index": index, "term": term}})
}

func (r *Recorder) apply(item Fields) {
	r.applyMu.Lock()
	defer r.applyMu.Unlock()
	r.applied = append(r.applied, item)
}

// Step writes a step if anything has happened. It finds the writes by comparing the log's terms.
func (r *Recorder) Step() {
	r.applyMu.Lock()
	if len(r.applied) > 0 {
		r.Set("applied", r.applied)
	}
	r.applied = nil
	r.applyMu.Unlock()
	if r.file == nil {
		r.facts = nil
		return
	}

	s := r.state()
	log := reflect.ValueOf(s.Log)
	terms, same, lastTerm := make([]int, log.Len()), 0, s.SnapshotTerm
	shift := s.SnapshotIndex - r.last.SnapshotIndex
	for i := range terms {
		terms[i], _ = r.entry(log.Index(i).Interface())
		lastTerm = terms[i]
	}
	for shift >= 0 && same < len(terms) && shift+same < len(r.terms) && r.terms[shift+same] == terms[same] {
		same++
	}
	if same < len(terms) || shift+same < len(r.terms) {
		r.Set("writes", []Fields{{"from": s.SnapshotIndex + same + 1, "entries": r.entries(log, same)}})
	}
	if shift != 0 {
		r.Set("snapshot", Fields{"index": s.SnapshotIndex, "term": s.SnapshotTerm})
		r.Set("compacted", s.SnapshotIndex)
	}
	if s.Log = nil; r.facts == nil && s == r.last {
		return
	}

	r.last, r.terms, r.step = s, terms, r.step+1
	r.Set("state", Fields{"term": s.Term, "role": s.Role, "votedFor": s.VotedFor,
		"commitIndex": s.CommitIndex, "lastIndex": s.SnapshotIndex + len(terms), "lastTerm": lastTerm})
	r.facts["server"], r.facts["incarnation"], r.facts["step"] = r.me, r.incarnation, r.step
	r.facts["time"] = float64(time.Now().UnixNano()) / 1e9
	check(json.NewEncoder(r.file).Encode(r.facts))
	r.facts = nil
}

func (r *Recorder) entries(log reflect.Value, from int) (entries []Fields) {
	for i := from; i < log.Len(); i++ {
		term, command := r.entry(log.Index(i).Interface())
		entries = append(entries, Fields{"term": term, "command": digest(command)})
	}
	return entries
}

// Numbers returns the names of n servers that are numbered from 0.
func Numbers(n int) (names []int) {
	for len(names) < n {
		names = append(names, len(names))
	}
	return names
}

// An RPC may turn an empty slice or map into nil.
var withoutEmpty = strings.NewReplacer("null", "", "[]", "", "{}", "", `""`, "")

func digest(command interface{}) interface{} {
	if command == nil {
		return nil
	}
	text, err := json.Marshal(command)
	check(err)
	return crc32.ChecksumIEEE([]byte(withoutEmpty.Replace(string(text))))
}

func check(err error) {
	if err != nil {
		panic(fmt.Sprint("cannot record steps: ", err))
	}
}
