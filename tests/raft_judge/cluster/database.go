// etcd's database file. It has no keys: it always holds the committed log up to its position.

package main

import (
	"encoding/binary"
	"encoding/json"
	"fmt"

	bolt "go.etcd.io/bbolt"
)

func ownDatabase(dir string) string { return dir + "/member/snap/db" }

func receivedDatabase(dir string, index uint64) string {
	return fmt.Sprintf("%s/member/snap/%016x.snap.db", dir, index)
}

// writeDatabase brings a file to this index of the committed log, in one transaction.
func (w *world) writeDatabase(path string, index uint64) {
	at := w.truth.committed[index]
	db := must(bolt.Open(path, 0o600, &bolt.Options{NoSync: true, NoGrowSync: true}))
	defer db.Close()
	check(db.Update(func(tx *bolt.Tx) error {
		emptied := func(name string) *bolt.Bucket {
			_ = tx.DeleteBucket([]byte(name)) // a new file has none
			return must(tx.CreateBucket([]byte(name)))
		}
		emptied("key")
		meta := emptied("meta")
		if index > 0 {
			check(meta.Put([]byte("term"), binary.BigEndian.AppendUint64(nil, at.Term)))
			check(meta.Put([]byte("consistent_index"), binary.BigEndian.AppendUint64(nil, index)))
		}
		cluster := emptied("cluster")
		if at.Term > foundingTerm { // the first leader determines it
			check(cluster.Put([]byte("clusterVersion"), []byte(w.line+".0")))
		}
		members := emptied("members")
		for id, member := range at.Members.members {
			check(members.Put([]byte(id.String()), must(json.Marshal(member))))
		}
		removed := emptied("members_removed")
		for id := range at.Members.removed {
			check(removed.Put([]byte(id.String()), []byte("removed")))
		}
		return nil
	}))
}

func readDatabase(path string) (at position) {
	db := must(bolt.Open(path, 0o600, &bolt.Options{ReadOnly: true}))
	defer db.Close()
	check(db.View(func(tx *bolt.Tx) error {
		meta := tx.Bucket([]byte("meta"))
		if index := meta.Get([]byte("consistent_index")); index != nil {
			at = position{binary.BigEndian.Uint64(meta.Get([]byte("term"))), binary.BigEndian.Uint64(index)}
		}
		return nil
	}))
	return at
}
