//! Bar charts of the controllers beside their null writers.

use std::path::Path;

use anyhow::Result;
use plotters::prelude::*;

use crate::report::{self, CPU_EACH, Figure, RATE, Rounds};
use crate::sample::{Run, Step};

/// Sizes in pixels.
const WIDTH: i32 = 800;
const LABELS: i32 = 320;
const BAR: i32 = 14;
const ROW: i32 = 2 * BAR + 10;
const HEADER: i32 = 60;
const COLORS: [RGBColor; 2] = [RGBColor(31, 119, 180), RGBColor(190, 190, 190)];

/// Writes `rate.svg` and `cpu.svg` into `folder`.
pub fn write(runs: &[Run], folder: &Path) -> Result<()> {
    let mut rounds = report::rounds(runs);
    rounds.retain(|rounds| matches!(rounds.step, Step::Create | Step::Delete));
    bars(&rounds, "Pods per second (more is better)", RATE, &folder.join("rate.svg"))?;
    bars(&rounds, "Controller CPU time per pod, ms (less is better)", CPU_EACH, &folder.join("cpu.svg"))
}

fn bars(rounds: &[Rounds<'_>], title: &str, figure: Figure, file: &Path) -> Result<()> {
    let values: Vec<_> =
        rounds.iter().map(|rounds| [false, true].map(|null| rounds.median(null, figure))).collect();
    let longest = values.iter().flatten().flatten().copied().fold(f64::MIN_POSITIVE, f64::max);
    let height = HEADER + ROW * i32::try_from(rounds.len())?;
    let area = SVGBackend::new(file, (WIDTH.unsigned_abs(), height.unsigned_abs())).into_drawing_area();
    area.fill(&WHITE)?;
    let text = |text: &str, at, size| area.draw(&Text::new(text, at, ("sans-serif", size)));
    let bar = |(x, y), length, color: RGBColor, label: &str| {
        area.draw(&Rectangle::new([(x, y), (x + length, y + BAR - 1)], color.filled()))?;
        text(label, (x + length + 6, y + 2), 15)
    };
    text(title, (10, 10), 20)?;
    bar((LABELS, 36), BAR, COLORS[0], "controller")?;
    bar((LABELS + 120, 36), BAR, COLORS[1], "null writer")?;
    for ((rounds, values), top) in rounds.iter().zip(values).zip((HEADER..).step_by(ROW as usize)) {
        text(&format!("{}: {}", rounds.title, rounds.controller), (10, top + BAR / 2), 15)?;
        for ((value, color), y) in values.into_iter().zip(COLORS).zip([top, top + BAR]) {
            if let Some(value) = value {
                let length = value / longest * f64::from(WIDTH - LABELS - 50);
                bar((LABELS, y), length as i32, color, &report::number(value))?;
            }
        }
    }
    Ok(area.present()?)
}
