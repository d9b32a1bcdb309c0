// Package conformance injects faults to find out which delivery guarantees a broker
// and its adapter really give.
//
// A claim is a question with a fixed set of answers, such as "does a confirmed message
// survive a crash?". A probe is the experiment that answers it. Probes use only the API
// of package broker, so they run on any adapter. [Run] compares each observed answer
// with the one that the adapter declares. A weaker and a stronger answer both fail,
// because either means that the declaration is wrong.
//
// To test your own adapter, call [Test]:
//
//	func TestMain(m *testing.M) { conformance.RunIfWorker(); os.Exit(m.Run()) }
//
//	func TestConformance(t *testing.T) {
//		conformance.Test(t, conformance.Target{
//			Name: "mine", Broker: "mine", Boundary: mine.Boundary(),
//			Start: func(ctx context.Context) (*conformance.Instance, error) {
//				return &conformance.Instance{Open: mine.Open}, nil
//			},
//		})
//	}
//
// Package [github.com/onceline/onceline/conformance/target] documents the fields of a
// [Target] and an [Instance].
//
// The more an [Instance] can do, such as restarting the broker or losing a request, the
// more claims are tested. The rest are skipped with a reason. See
// docs/guides/writing-an-adapter.md for a walkthrough and docs/evidence/claims.md for
// all claims.
package conformance
