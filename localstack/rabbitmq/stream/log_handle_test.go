package stream

import (
	"context"
	"fmt"
	"testing"
)

func TestLogRead(t *testing.T) {
	s := New()
	defer s.Close(context.Background())
	if err := s.Create("/", "s", nil); err != nil {
		t.Fatal(err)
	}
	log := s.Logs("/")["s"]
	const plain, gzip = 0x80, 0x90
	batch := func(kind byte) {
		const records = "\x00\x00\x00\x01b\x00\x00\x00\x01c"
		head := put32(put32(put16([]byte{kind}, 2), uint32(len(records))), uint32(len(records)))
		log.stream.append(s.clock.Now(), 1, 2, append(head, records...))
	}
	log.Append([]byte("a"))
	log.stream.storeOffset(s.clock.Now(), "consumer", 0) // takes offset 1
	batch(plain)
	batch(gzip)
	for offset, want := range []string{"0a", "2b3c", "2b3c", "3c", "error", "error", "", ""} {
		records, err := log.Read(uint64(offset))
		got := ""
		for _, r := range records {
			got += fmt.Sprintf("%d%s", r.Offset, r.Data)
		}
		if err != nil {
			got = "error"
		}
		if got != want {
			t.Errorf("from %d: got %q (%v), want %q", offset, got, err, want)
		}
	}
}
