package fault

// Trigger narrows a [Fault] to some of the requests that match it.
type Trigger interface {
	// Fire reports whether to inject the fault. It is called once for each
	// matching request, and must not call the emulator.
	Fire() bool
}

// Deviation is a rare behaviour of a real broker, such as a duplicate delivery.
// An emulator shows it only if a [Deviator] selects it. A deviation applies to
// a stored message, whereas a [Fault] applies to a request. All emulators
// except RabbitMQ's have deviations.
type Deviation uint8

const (
	// Duplicate redelivers a message although its ack succeeded.
	Duplicate Deviation = iota + 1
	// Reorder swaps a waiting message with the next one, so that they are
	// delivered out of order.
	Reorder
	// ExpireLease treats an ack as if it had arrived after the lease: the broker refuses
	// it and redelivers the message.
	ExpireLease
	// Rebalance evicts a member of a Kafka group and refuses its commit. The group then
	// resumes from its previous offset.
	Rebalance
	// LoseAck drops the ack of a NATS message, and the client's repeats of that ack. The
	// message is redelivered after its lease.
	LoseAck
)

// Site identifies a message to which an emulator could apply a [Deviation].
type Site struct {
	Entity  string // the queue or subscription
	Message string // the broker's own ID or number of the message

	Ordered     bool // the message is in an SQS FIFO queue, or Pub/Sub orders it by its key
	ExactlyOnce bool // the Pub/Sub subscription has exactly-once delivery
}

// Deviator decides when deviations happen. An emulator consults it at each
// point where a [Deviation] is possible.
type Deviator interface {
	// Deviate reports whether the emulator must apply d to the message. It is
	// called with the emulator's lock held, so it must not call the emulator.
	Deviate(d Deviation, at Site) bool
}

// SetDeviator sets the [Deviator] that [Set.Deviates] consults.
func (s *Set) SetDeviator(d Deviator) { s.deviator.Store(&d) }

// HasDeviator reports whether a [Deviator] is set. If none is, an emulator can
// skip its checks for deviations.
func (s *Set) HasDeviator() bool {
	deviator := s.deviator.Load()
	return deviator != nil && *deviator != nil
}

// NoteDelivery records that the emulator has sent a message from entity to a
// consumer. If the [Deviator] has a method NoteDelivery with the same
// signature, that method is called.
func (s *Set) NoteDelivery(entity string, redelivered bool) {
	if deviator := s.deviator.Load(); deviator != nil {
		if observer, ok := (*deviator).(interface{ NoteDelivery(string, bool) }); ok {
			observer.NoteDelivery(entity, redelivered)
		}
	}
}

// Deviates reports whether the emulator must carry out d for a message. It is false
// without a [Deviator].
func (s *Set) Deviates(d Deviation, at Site) bool {
	deviator := s.deviator.Load()
	return deviator != nil && *deviator != nil && (*deviator).Deviate(d, at)
}
