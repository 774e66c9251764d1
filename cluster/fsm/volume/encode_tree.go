package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// Kind returns KindFormat.
func (Format) Kind() fsm.Kind { return KindFormat }

// AppendTo appends the command's encoding to dst.
func (c Format) AppendTo(dst []byte) []byte {
	dst = append(dst, c.HashKey[:]...)
	dst = appendClass(dst, c.Class)
	dst = codec.AppendUvarint(dst, uint64(c.Mode))
	dst = optionOneOrder.appendIf(dst, c.OneOrder)
	return optionTraces.appendIf(dst, c.Traces)
}

func (c *Format) decode(d *codec.Dec) {
	copy(c.HashKey[:], d.Fixed(len(c.HashKey)))
	c.Class = decodeClass(d)
	c.Mode = d.Uvarint32()
	c.OneOrder = optionOneOrder.take(d)
	c.Traces = optionTraces.take(d)
}

// createOpen in an encoded CreateHow says that Create has an Open, at its end.
const createOpen byte = 0x80

// createLevel2 in an encoded CreateHow is Create.Level2.
const createLevel2 byte = 0x40

// createUmasked in an encoded CreateHow says that Attr.Umasked follows the Open.
const createUmasked byte = 0x20

// Kind returns KindCreate, or its variant for names that are not UTF-8.
func (c Create) Kind() fsm.Kind { return kindFor(KindCreate, c.Name) }

// AppendTo appends the command's encoding to dst.
func (c Create) AppendTo(dst []byte) []byte {
	dst = appendCred(dst, &c.Cred)
	dst = codec.AppendUvarint(dst, uint64(c.Dir))
	dst = codec.AppendString(dst, c.Name)
	c.How &^= CreateHow(createOpen | createLevel2 | createUmasked) // these bits are flags
	how := byte(c.How)
	if c.Open != nil {
		how |= createOpen
	}
	if c.Level2 {
		how |= createLevel2
	}
	if c.Attr.Umasked != 0 {
		how |= createUmasked
	}
	dst = append(dst, byte(c.Type), how)
	if c.How == Exclusive {
		dst = codec.AppendUint64(dst, c.Verifier)
	}
	dst = appendSetAttr(dst, &c.Attr)
	dst = codec.AppendUint32(dst, c.Gen)
	switch c.Type {
	case cluster.TypeSymlink:
		dst = codec.AppendString(dst, c.Target)
	case cluster.TypeBlock, cluster.TypeChar:
		dst = codec.AppendUvarint(dst, uint64(c.Major))
		dst = codec.AppendUvarint(dst, uint64(c.Minor))
	}
	if c.Open != nil {
		dst = appendState(dst, c.Open)
	}
	if c.Attr.Umasked != 0 {
		dst = codec.AppendUvarint(dst, uint64(c.Attr.Umasked))
	}
	if c.Delegation != nil {
		dst = appendState(append(dst, byte(optionDelegation)), c.Delegation)
		dst = codec.AppendBool(dst, c.DelegationOnly)
	}
	dst = optionWhiteouts.appendIf(dst, c.Whiteouts)
	return optionWithholds.appendIf(dst, c.Withholds)
}

func (c *Create) decode(d *codec.Dec) {
	decodeCred(d, &c.Cred)
	c.Dir = cluster.Ino(d.Uvarint())
	c.Name = d.String(maxString)
	c.Type = cluster.FileType(d.Uint8())
	how := d.Uint8()
	c.Level2 = how&createLevel2 != 0
	if c.How = CreateHow(how &^ (createOpen | createLevel2 | createUmasked)); c.How == Exclusive {
		c.Verifier = d.Uint64()
	}
	decodeSetAttr(d, &c.Attr)
	c.Gen = d.Uint32()
	switch c.Type {
	case cluster.TypeSymlink:
		c.Target = d.String(maxString)
	case cluster.TypeBlock, cluster.TypeChar:
		c.Major = d.Uvarint32()
		c.Minor = d.Uvarint32()
	}
	if how&createOpen != 0 {
		c.Open = new(State)
		decodeState(d, c.Open)
	}
	if how&createUmasked != 0 {
		if c.Attr.Umasked = d.Uvarint32(); c.Attr.Umasked == 0 {
			d.Fail()
		}
	}
	if optionDelegation.take(d) {
		c.Delegation = new(State)
		decodeState(d, c.Delegation)
		c.DelegationOnly = d.Bool()
	}
	c.Whiteouts = optionWhiteouts.take(d)
	c.Withholds = optionWithholds.take(d)
}

// AppendTo appends the result's encoding to dst.
func (r CreateResult) AppendTo(dst []byte) []byte {
	dst = appendAttr(dst, &r.Attr)
	dst = appendChange(dst, r.Dir)
	dst = codec.AppendBool(dst, r.Created)
	dst = codec.AppendUvarint(dst, uint64(r.Set))
	return optionDelegation.appendIf(dst, r.Delegated)
}

// DecodeCreateResult decodes the result of a Create that did not fail.
func DecodeCreateResult(body []byte) (CreateResult, error) {
	d := codec.NewDec(body)
	var r CreateResult
	decodeAttr(&d, &r.Attr)
	r.Dir = decodeChange(&d)
	r.Created = d.Bool()
	r.Set = cluster.SetMask(d.Uvarint16())
	r.Delegated = optionDelegation.take(&d)
	return r, d.Done()
}

// Kind returns KindLink, or its variant for names that are not UTF-8.
func (c Link) Kind() fsm.Kind { return kindFor(KindLink, c.Name) }

// AppendTo appends the command's encoding to dst.
func (c Link) AppendTo(dst []byte) []byte {
	dst = appendCred(dst, &c.Cred)
	dst = codec.AppendUvarint(dst, uint64(c.Ino))
	dst = codec.AppendUvarint(dst, uint64(c.Dir))
	return codec.AppendString(dst, c.Name)
}

func (c *Link) decode(d *codec.Dec) {
	decodeCred(d, &c.Cred)
	c.Ino = cluster.Ino(d.Uvarint())
	c.Dir = cluster.Ino(d.Uvarint())
	c.Name = d.String(maxString)
}

// AppendTo appends the result's encoding to dst.
func (r LinkResult) AppendTo(dst []byte) []byte {
	return appendChange(appendAttr(dst, &r.Attr), r.Dir)
}

// DecodeLinkResult decodes the result of a Link that did not fail.
func DecodeLinkResult(body []byte) (LinkResult, error) {
	d := codec.NewDec(body)
	var r LinkResult
	decodeAttr(&d, &r.Attr)
	r.Dir = decodeChange(&d)
	return r, d.Done()
}

// Kind returns KindRemove, or its variant for names that are not UTF-8.
func (c Remove) Kind() fsm.Kind { return kindFor(KindRemove, c.Name) }

// AppendTo appends the command's encoding to dst.
func (c Remove) AppendTo(dst []byte) []byte {
	dst = appendCred(dst, &c.Cred)
	dst = codec.AppendUvarint(dst, uint64(c.Dir))
	dst = codec.AppendString(dst, c.Name)
	dst = optionDirectory.appendIf(dst, c.OnlyDirectory)
	return optionNonDirectory.appendIf(dst, c.NoDirectory)
}

func (c *Remove) decode(d *codec.Dec) {
	decodeCred(d, &c.Cred)
	c.Dir = cluster.Ino(d.Uvarint())
	c.Name = d.String(maxString)
	c.OnlyDirectory = optionDirectory.take(d)
	c.NoDirectory = optionNonDirectory.take(d)
}

// AppendTo appends the result's encoding to dst.
func (r RemoveResult) AppendTo(dst []byte) []byte {
	return appendAttr(appendChange(dst, r.Dir), &r.Attr)
}

// DecodeRemoveResult decodes the result of a Remove that did not fail.
func DecodeRemoveResult(body []byte) (RemoveResult, error) {
	d := codec.NewDec(body)
	var r RemoveResult
	r.Dir = decodeChange(&d)
	decodeAttr(&d, &r.Attr)
	return r, d.Done()
}

// Kind returns KindRename, or its variant for names that are not UTF-8.
func (c Rename) Kind() fsm.Kind { return kindFor(kindFor(KindRename, c.FromName), c.ToName) }

// AppendTo appends the command's encoding to dst.
func (c Rename) AppendTo(dst []byte) []byte {
	dst = appendCred(dst, &c.Cred)
	dst = codec.AppendUvarint(dst, uint64(c.FromDir))
	dst = codec.AppendString(dst, c.FromName)
	dst = codec.AppendUvarint(dst, uint64(c.ToDir))
	dst = codec.AppendString(dst, c.ToName)
	dst = optionDated.appendIf(dst, c.Dated)
	if c.Aside {
		dst = appendFlags(codec.AppendString(append(dst, byte(optionAside)), c.Machine), c.Opened, c.Counted)
	}
	return dst
}

func (c *Rename) decode(d *codec.Dec) {
	decodeCred(d, &c.Cred)
	c.FromDir = cluster.Ino(d.Uvarint())
	c.FromName = d.String(maxString)
	c.ToDir = cluster.Ino(d.Uvarint())
	c.ToName = d.String(maxString)
	c.Dated = optionDated.take(d)
	if c.Aside = optionAside.take(d); c.Aside {
		c.Machine = d.String(maxString)
		c.Opened, c.Counted = decodeFlags(d)
	}
}

// AppendTo appends the result's encoding to dst.
func (r RenameResult) AppendTo(dst []byte) []byte {
	dst = appendChange(appendChange(dst, r.From), r.To)
	dst = appendAttr(dst, &r.Attr)
	return codec.AppendUvarint(dst, uint64(r.Replaced))
}

// DecodeRenameResult decodes the result of a Rename that did not fail.
func DecodeRenameResult(body []byte) (RenameResult, error) {
	d := codec.NewDec(body)
	var r RenameResult
	r.From = decodeChange(&d)
	r.To = decodeChange(&d)
	decodeAttr(&d, &r.Attr)
	r.Replaced = cluster.Ino(d.Uvarint())
	return r, d.Done()
}

// Kind returns KindSetAttr.
func (SetAttr) Kind() fsm.Kind { return KindSetAttr }

// AppendTo appends the command's encoding to dst.
func (c SetAttr) AppendTo(dst []byte) []byte {
	dst = appendCred(dst, &c.Cred)
	dst = codec.AppendUvarint(dst, uint64(c.Ino))
	dst = appendSetAttr(dst, &c.Attr)
	dst = appendFlags(dst, c.Open, c.Level2)
	dst = optionBefore.appendIf(dst, c.ReportBefore)
	if c.CheckCtime {
		dst = codec.AppendUint64(append(dst, byte(optionCtime)), uint64(c.Ctime))
	}
	return optionVisibleMode.appendIf(dst, c.VisibleMode)
}

func (c *SetAttr) decode(d *codec.Dec) {
	decodeCred(d, &c.Cred)
	c.Ino = cluster.Ino(d.Uvarint())
	decodeSetAttr(d, &c.Attr)
	c.Open, c.Level2 = decodeFlags(d)
	c.ReportBefore = optionBefore.take(d)
	if c.CheckCtime = optionCtime.take(d); c.CheckCtime {
		c.Ctime = cluster.Time(d.Uint64())
	}
	c.VisibleMode = optionVisibleMode.take(d)
}

// Kind returns KindSetClass.
func (SetClass) Kind() fsm.Kind { return KindSetClass }

// AppendTo appends the command's encoding to dst.
func (c SetClass) AppendTo(dst []byte) []byte {
	dst = appendCred(dst, &c.Cred)
	dst = codec.AppendUvarint(dst, uint64(c.Ino))
	dst = appendClass(dst, c.Class)
	if c.Only != 0 {
		dst = append(dst, byte(c.Only))
	}
	return dst
}

func (c *SetClass) decode(d *codec.Dec) {
	decodeCred(d, &c.Cred)
	c.Ino = cluster.Ino(d.Uvarint())
	c.Class = decodeClass(d)
	if d.Len() == 0 {
		return
	}
	c.Only = ClassFields(d.Uint8())
	if c.Only == 0 || c.Only&^allClassFields != 0 {
		d.Fail()
	}
}

// AppendTo appends the result's encoding to dst.
func (r AttrResult) AppendTo(dst []byte) []byte {
	dst = codec.AppendBool(appendAttr(dst, &r.Attr), r.More)
	dst = codec.AppendUvarint(dst, r.Done)
	if r.HasBefore {
		dst = codec.AppendUvarint(append(dst, byte(optionBefore)), r.Before.Size)
		dst = codec.AppendUint64(dst, uint64(r.Before.Mtime))
		dst = codec.AppendUint64(dst, uint64(r.Before.Ctime))
	}
	return dst
}

// DecodeAttrResult decodes the result of a SetAttr, SetClass, CommitExtents,
// Punch or Clone that did not fail.
func DecodeAttrResult(body []byte) (AttrResult, error) {
	d := codec.NewDec(body)
	var r AttrResult
	decodeAttr(&d, &r.Attr)
	r.More = d.Bool()
	r.Done = d.Uvarint()
	if r.HasBefore = optionBefore.take(&d); r.HasBefore {
		r.Before = cluster.Stamp{Size: d.Uvarint(), Mtime: cluster.Time(d.Uint64()), Ctime: cluster.Time(d.Uint64())}
	}
	return r, d.Done()
}

// Kind returns KindTouch.
func (Touch) Kind() fsm.Kind { return KindTouch }

// AppendTo appends the command's encoding to dst.
func (c Touch) AppendTo(dst []byte) []byte {
	dst = codec.AppendUint64(appendInos(dst, c.Inos), uint64(c.Atime))
	if c.Seen != 0 {
		dst = codec.AppendUvarint(dst, c.Seen)
	}
	return dst
}

func (c *Touch) decode(d *codec.Dec) {
	c.Inos = decodeInos(d)
	c.Atime = cluster.Time(d.Uint64())
	if d.Len() > 0 {
		c.Seen = d.Uvarint()
		if c.Seen == 0 {
			d.Fail()
		}
	}
}

// Kind returns KindSetXattr, or its variant for names that are not UTF-8.
func (c SetXattr) Kind() fsm.Kind { return kindFor(KindSetXattr, c.Name) }

// AppendTo appends the command's encoding to dst.
func (c SetXattr) AppendTo(dst []byte) []byte {
	dst = appendCred(dst, &c.Cred)
	dst = codec.AppendUvarint(dst, uint64(c.Ino))
	dst = codec.AppendString(dst, c.Name)
	dst = codec.AppendBytes(dst, c.Value)
	return append(dst, byte(c.How))
}

func (c *SetXattr) decode(d *codec.Dec) {
	decodeCred(d, &c.Cred)
	c.Ino = cluster.Ino(d.Uvarint())
	c.Name = d.String(maxString)
	c.Value = d.Bytes(maxString)
	c.How = CreateHow(d.Uint8())
}

// Kind returns KindRemoveXattr, or its variant for names that are not UTF-8.
func (c RemoveXattr) Kind() fsm.Kind { return kindFor(KindRemoveXattr, c.Name) }

// AppendTo appends the command's encoding to dst.
func (c RemoveXattr) AppendTo(dst []byte) []byte {
	dst = appendCred(dst, &c.Cred)
	dst = codec.AppendUvarint(dst, uint64(c.Ino))
	return codec.AppendString(dst, c.Name)
}

func (c *RemoveXattr) decode(d *codec.Dec) {
	decodeCred(d, &c.Cred)
	c.Ino = cluster.Ino(d.Uvarint())
	c.Name = d.String(maxString)
}

// AppendTo appends the result's encoding to dst.
func (r XattrResult) AppendTo(dst []byte) []byte {
	dst = appendChange(dst, r.Change)
	if r.Kept != 0 {
		dst = codec.AppendUvarint(append(dst, byte(optionKeptStamp)), r.Kept)
	}
	return dst
}

// DecodeXattrResult decodes the result of a SetXattr or RemoveXattr that did
// not fail.
func DecodeXattrResult(body []byte) (XattrResult, error) {
	d := codec.NewDec(body)
	r := XattrResult{Change: decodeChange(&d)}
	if optionKeptStamp.take(&d) {
		r.Kept = d.Uvarint()
	}
	return r, d.Done()
}
