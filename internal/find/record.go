package find

import "context"

func (f Finder) readRecord(ctx context.Context, s *Survey) {}

func (f Finder) findSent(ctx context.Context, s *Survey, q Query) []Status { return nil }
