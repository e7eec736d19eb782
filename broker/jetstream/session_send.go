package jetstream

import "time"

// sendEarly passes the early output to sendLoop.
func (s *session) sendEarly() {
	job := commitJob{isEarly: true, out: s.freeEarlyOutputs[:0]}
	for _, c := range s.conns {
		if out := &c.engine.out; len(out.Early) > 0 {
			job.out = append(job.out, connOutput{c, out.Early})
			out.Early, c.spareEarly = c.spareEarly, nil
		}
	}
	if len(job.out) > 0 {
		s.earlyJobs++
		s.freeEarlyOutputs = nil
		s.sendJobs <- job
	}
}

// After a commit with several acks, sendLoop pauses for 1/commitPausePart of the time that the
// commit took. In this pause, the publishers that received the acks can publish again, so that the
// next batch has their messages, too. Without the pause, the publishers would form two groups, and
// each group would wait while the messages of the other one are committed.
const (
	commitPausePart = 6
	maxCommitPause  = 150 * time.Microsecond
	severalAcks     = 200 // in bytes: a single ack is shorter, so longer output counts as several acks
)

// sendLoop sends the output of jobs, unless their commit has failed.
func (s *session) sendLoop() {
	for job := range s.sendJobs {
		sent := 0
		for _, o := range job.out {
			if job.err == nil {
				job.err = o.conn.Send(o.b)
				sent += len(o.b)
			}
		}
		for _, a := range job.longAnswers {
			if job.err == nil {
				s.longAnswers <- a
			}
		}
		if job.batch != nil && sent > severalAcks {
			if pause := time.Until(job.pauseUntil); pause > 0 { // sending counts as a part of the pause
				sleepBriefly(pause)
			}
		}
		s.doneJobs <- job
	}
}
