// The type of a dashboard of Grafana as JSON. `.ci/run alerts` appends the dashboard, and checks it.
import type { Dashboard, FieldConfigSource, Panel } from '@grafana/schema';
import type { Options as Stat } from '@grafana/schema/dist/esm/raw/composable/stat/panelcfg/x/StatPanelCfg_types.gen';
import type { FieldConfig, Options as Series } from '@grafana/schema/dist/esm/raw/composable/timeseries/panelcfg/x/TimeSeriesPanelCfg_types.gen';

// In JSON, an enumeration is its value.
type Json<T> = T extends string ? `${T}`
  : T extends number ? (`${T}` extends `${infer N extends number}` ? N : T)
  : T extends object ? { [K in keyof T]: Json<T[K]> }
  : T;
type Partly<T> = T extends object ? { [K in keyof T]?: Partly<T[K]> } : T;

type PanelOf<Type, Options, Custom> = Omit<Json<Panel>, 'type' | 'options' | 'fieldConfig'> & {
  type: Type;
  options: Partly<Json<Options>>;
  fieldConfig: Json<Omit<FieldConfigSource, 'defaults'>> & {
    defaults: Omit<Json<FieldConfigSource['defaults']>, 'custom'> & { custom?: Partly<Json<Custom>> };
  };
};
type Panels = PanelOf<'stat', Stat, {}> | PanelOf<'timeseries', Series, FieldConfig>;

export const dashboard: Omit<Json<Dashboard>, 'panels'> & { panels: Panels[] } =
