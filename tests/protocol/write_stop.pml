/* The hold, the record and the fence of `recover --at`, `--keep-locks` and `--planned`, beside colleagues' commands.
 *
 * Each request to S3 is a step, so a command may stall or be killed between any two. The record of a planned move is
 * its fence. The model has one stop of three voters, whose agents can read the bucket. A client deletes, which needs
 * only a quorum. The leader never stops, which is the worst case. So one follower decides the quorum, and stands for both.
 *
 *   OVERWRITE     one colleague's `hold off` cannot read the hold, and so overwrites it without a swap
 *   NO_...        leaves out one rule, to show that it is needed
 *   WITNESS       claims that no command succeeds, to show that one does
 */
mtype = { none, operators, held, stops, decided };

mtype hold = none;
byte etag, writer;
bool completed;     /* in the hold: the stop lasted until the record was written */
bool record;
bool has_quorum = true;
bool lost;          /* a write was acknowledged after the last entry had been read */
bool has_last_entry, succeeded, are_killed;

#define STOPS(h) (h == stops || h == decided)
#ifdef NO_SECOND_LOOK
#define HAS_HELD true
#else
#define HAS_HELD (hold == decided || completed)
#endif
#ifdef NO_SWAP
#define UNCHANGED true
#else
#define UNCHANGED (etag == seen_etag)
#endif

inline write_hold(state, by, done) { hold = state; writer = by; completed = done; etag++ }

active proctype followers_agent() {
  bool saw_record, saw_stop, was_stopped;
  do
  :: saw_record = record;
     d_step { was_stopped = saw_stop; saw_stop = STOPS(hold) }
     atomic {
       if
       :: saw_record -> has_quorum = false; saw_stop = false; was_stopped = false; break
       :: !saw_record && saw_stop -> has_quorum = false
       :: !saw_record && !saw_stop && !was_stopped -> has_quorum = true
       :: else
       fi;
       was_stopped = false
     }
  od
}

active proctype client() { end: atomic { has_quorum && has_last_entry -> lost = true } }

/* A swap that is tried until it holds is one step. A guard that never holds is a command that fails. */
active proctype recover() provided (!are_killed) {
  d_step { write_hold(held, _pid, false) }
  d_step { writer == _pid -> write_hold(stops, _pid, false) }
  d_step { !has_quorum -> has_last_entry = true }
  if
  :: goto undo
  :: d_step { writer == _pid -> write_hold(decided, _pid, false) }
  fi;
  if
  :: goto undo  /* S3 refuses the record */
  :: record = true
  fi;
  HAS_HELD;
  succeeded = true;
  d_step { hold == decided -> write_hold(none, 0, true) }
  false;
undo:
  atomic { writer == _pid -> write_hold(none, 0, false) }
}

inline complete_stop() {
  if
  :: hold == decided && !record ->
#ifndef NO_TAKEOVER
     d_step { hold == decided -> write_hold(decided, _pid, false) }
#endif
     record = true;
     HAS_HELD;
     succeeded = true
  :: else
  fi
}

inline replace_hold(state) {
  do
  :: d_step { seen = hold; seen_etag = etag }
     (seen != decided || record);
     atomic {
       if
       :: UNCHANGED -> write_hold(state, 0, (completed || seen == decided)); seen = 0; seen_etag = 0; break
       :: else
       fi
     }
  od
}

active [2] proctype colleague() provided (!are_killed) {
  mtype seen; byte seen_etag;
  if
  :: skip; complete_stop(); replace_hold(none)                    /* hold off */
  :: replace_hold(operators)                                /* hold on */
  :: skip; complete_stop(); record; HAS_HELD; succeeded = true    /* the planned move, repeated */
  fi
}

#ifdef OVERWRITE
active proctype overwriting_colleague() provided (!are_killed) { atomic { write_hold(none, 0, false) } }
#endif

/* At any step all commands are killed. One more `hold off` must then get to its end. */
active proctype last_operator() {
  mtype seen; byte seen_etag;
  atomic { are_killed = true; complete_stop(); replace_hold(none); skip }
}

active proctype way_out() { atomic { are_killed && hold != none -> assert(hold == none) } }

#ifdef OVERWRITE
active proctype promise() { atomic { lost && succeeded -> assert(!(lost && succeeded)) } }
#else
active proctype promise() { atomic { lost && record -> assert(!(lost && record)) } }
#endif

#ifdef WITNESS
active proctype witness() { atomic { succeeded -> assert(!succeeded) } }
#endif
