package report

// Claim is a claim's definition, as it was at the time of the run. It is copied into the report,
// so that the report can be read without the Onceline version that wrote it.
type Claim struct {
	// Claim is the claim's ID, for example "publish.dedup.window".
	Claim string `json:"claim"`
	// Hop is 1 (producer to broker), 2 (broker to consumer) or 3 (consumer to
	// effect store).
	Hop int `json:"hop"`
	// Question is the claim's question, for people.
	Question string `json:"question"`
	// Answers lists the claim's possible answers, from the weakest to the strongest.
	Answers []string `json:"answers"`
	// Meaning explains why the answer matters to an application.
	Meaning string `json:"meaning"`
}

func (c Claim) mapStrings(f func(string) string) Claim {
	return Claim{f(c.Claim), c.Hop, f(c.Question), mapSlice(c.Answers, f), f(c.Meaning)}
}

// Fact is a vendor behaviour that a [Finding] cites by ID. The report includes its text
// and source, so that a reader needn't look them up.
type Fact struct {
	// ID is what findings cite, for example "NATS-F-16".
	ID string `json:"id"`
	// Text is the fact in a sentence or two. Code in it is enclosed in backticks.
	Text string `json:"text"`
	// Numbers has the limits and defaults that belong to the fact, and the setup on which they
	// were measured. It may be empty.
	Numbers string `json:"numbers"`
	// Source names the documentation page or the vendor's source file that the fact comes
	// from.
	Source string `json:"source"`
	// Confidence is what kind of source that is, for example "documented" or
	// "observed".
	Confidence string `json:"confidence"`
	// Links are the source's URLs, if it has any.
	Links []string `json:"links"`
}

func (c Fact) mapStrings(f func(string) string) Fact {
	return Fact{f(c.ID), f(c.Text), f(c.Numbers), f(c.Source), f(c.Confidence), mapSlice(c.Links, f)}
}
