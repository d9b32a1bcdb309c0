package report

import (
	"cmp"
	"slices"
)

// brokerView is one broker in the diagram at the top of the HTML page. It has a track, or row,
// for each of its modes.
type brokerView struct {
	Title  string
	Tracks []trackView
}

// trackView draws a [Coverage] as producer → broker → consumer → effect.
type trackView struct {
	*Coverage
	Anchor string // links to the target's page
	Hops   [3]hopView
}

type hopView struct {
	From, To   string
	Risk       Risk
	Covered    bool // this hop and all before it are safe
	End        bool // exactly-once ends where this hop begins
	Statements []statementView
}

type statementView struct {
	Statement
	Label   string
	Differs string // the verdict's symbol; empty if the answer is as declared
	Why     string // the verdict's words
	Anchor  string // links to the evidence; empty if the claim has no finding
}

var brokerTitles = map[string]string{"sqs": "Amazon SQS", "pubsub": "Google Pub/Sub", "servicebus": "Azure Service Bus",
	"rabbitmq": "RabbitMQ", "nats": "NATS JetStream", "kafka": "Apache Kafka", "memory": "Test broker"}

// picture returns the data for the page's summary diagram. It groups the coverage by broker, and
// links each statement to its evidence.
func (v *view) picture() []brokerView {
	var brokers []brokerView
	for i := range v.Coverage {
		c := &v.Coverage[i]
		title := cmp.Or(brokerTitles[c.Broker], c.Broker)
		at := slices.IndexFunc(brokers, func(b brokerView) bool { return b.Title == title })
		if at < 0 {
			at, brokers = len(brokers), append(brokers, brokerView{Title: title})
		}
		brokers[at].Tracks = append(brokers[at].Tracks, v.track(c))
	}
	return brokers
}

func (v *view) track(c *Coverage) trackView {
	target := v.Targets[slices.IndexFunc(v.Targets, func(t targetView) bool { return t.Name == c.Target })]
	link := func(label string, s Statement) statementView {
		return statementView{Statement: s, Label: label, Differs: s.differs(), Why: s.shownVerdict().Words(), Anchor: v.cite(target.Index, label, s)}
	}
	statements := [3][]statementView{
		{link("retried publish", c.RetriedPublish)},
		{link("ack", c.Ack), link("late ack", c.VendorLateAck), link("redelivered after ack", c.AfterAck)},
		{link("crash", c.Crash), link("read-process-write", c.ReadProcessWrite)},
	}
	track := trackView{Coverage: c, Anchor: target.Anchor}
	covered := true
	for i, risk := range c.hops() {
		// The line shows the broker by itself, so it includes a loss that the fence prevents.
		if slices.ContainsFunc(statements[i], func(s statementView) bool { return s.Risk == MayLose }) {
			risk = MayLose
		}
		covered = covered && risk == Safe
		track.Hops[i] = hopView{parties[i], parties[i+1], risk, covered, c.EndsAt == parties[i], statements[i]}
	}
	return track
}

// additionView shows, for one hop, the answers with Onceline's fence or inbox.
type additionView struct {
	Label   string
	Answers []Statement
}

// Additions returns what Onceline adds to each hop, for the template.
func (v *view) Additions() []additionView {
	return mapSlice(oncelineColumns, func(col coverageColumn) additionView { return additionView{col.label, foldRows(col, v.Coverage)} })
}

// Emulated returns the number of modes that were tested on an emulator, for the template.
func (v *view) Emulated() (n int) {
	for i := range v.Coverage {
		if !v.Coverage[i].Real {
			n++
		}
	}
	return n
}

// CoverageTerms returns the definitions of the summary's terms, for the template.
func (*view) CoverageTerms() string { return coverageTerms }

// Risks returns the risks that the template's legend explains.
func (*view) Risks() []Risk { return []Risk{Safe, MayDuplicate, MayLose, Neutral} }

// findingClass returns the CSS classes of a finding: its verdict, and the risk of its answer.
func findingClass(f *Finding) string {
	if f.Observed == "" {
		return verdictClass(f.Verdict)
	}
	return verdictClass(f.Verdict) + " r-" + string(RiskOf(f.Claim, f.Observed))
}
