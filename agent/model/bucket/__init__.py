"""The documents in the bucket: generations, reports, snapshots, chunks, handovers and the ledger of kept volumes."""
