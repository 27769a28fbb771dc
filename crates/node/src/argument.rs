//! Names arguments in error messages the way a JavaScript caller writes them.

use tetralog_core::{Argument, EventField, FilterField, Setting};

/// The name of an argument, like `events[3].entity`.
pub fn name_of(argument: &Argument) -> String {
    let name = match argument {
        Argument::Event { index, field } => return format!("events[{index}].{}", of_event(*field)),
        Argument::Expect { entity: Some(entity) } => return format!("options.expect['{entity}']"),
        Argument::EntityAt(index) => return format!("entities[{index}]"),
        Argument::Segment(number) => return format!("segment {number}"),
        Argument::Submission => "submission",
        Argument::Events => "events",
        Argument::AppendOptions => "options",
        Argument::Expect { entity: None } => "options.expect",
        Argument::ConditionFilters => "options.unless.match",
        Argument::ConditionAfter => "options.unless.after",
        Argument::Durability => "options.durability",
        Argument::Read => "read",
        Argument::From => "options.from",
        Argument::After => "options.after",
        Argument::AsOf => "options.asOf",
        Argument::Limit => "options.limit",
        Argument::Filters => "filters",
        Argument::Filter => "filter",
        Argument::FilterField(FilterField::Entity) => "filter.entity",
        Argument::FilterField(FilterField::Fact) => "filter.fact",
        Argument::FilterField(FilterField::Scope) => "filter.scope",
        Argument::FilterField(FilterField::Id) => "filter.id",
        Argument::FilterField(FilterField::TagsAny) => "filter.tags.any",
        Argument::FilterField(FilterField::TagsAll) => "filter.tags.all",
        Argument::FilterField(FilterField::Payload) => "filter.payload",
        Argument::FilterField(FilterField::Metadata) => "filter.metadata",
        Argument::Setting(Setting::FsyncIntervalMs) => "options.fsyncIntervalMs",
        Argument::Setting(Setting::FsyncEventCount) => "options.fsyncEventCount",
        Argument::Setting(Setting::MaxInFlightBytes) => "options.maxInFlightBytes",
        Argument::Setting(Setting::MaxPayloadBytes) => "options.maxPayloadBytes",
        Argument::Setting(Setting::SegmentMaxBytes) => "options.segmentMaxBytes",
        Argument::Entity => "entity",
        Argument::Entities => "entities",
        Argument::Position => "position",
        Argument::Hidden => "match",
        Argument::DeletionAppend => "options.append",
        Argument::DeletionId => "id",
        Argument::Store => "path",
        Argument::Target => "target",
        Argument::Value => "value",
        Argument::ValueKind => "kind",
    };
    name.to_owned()
}

fn of_event(field: EventField) -> String {
    let name = match field {
        EventField::Tag(nth) => return format!("tags[{nth}]"),
        EventField::Entity => "entity",
        EventField::Fact => "fact",
        EventField::Scope => "scope",
        EventField::Clock => "clock",
        EventField::Id => "id",
        EventField::Tags => "tags",
        EventField::ContentType => "contentType",
        EventField::Metadata => "metadata",
        EventField::Payload => "payload",
        EventField::Expected => "expect",
    };
    name.to_owned()
}
