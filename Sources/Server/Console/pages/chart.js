// A small line of the last minutes. It is decoration: the number beside it says the same.

const namespace = "http://www.w3.org/2000/svg";
const capacity = 90;

export class Chart {
  constructor() {
    this.values = [];
    this.element = document.createElementNS(namespace, "svg");
    this.element.setAttribute("class", "chart");
    this.element.setAttribute("viewBox", `0 0 ${capacity - 1} 28`);
    this.element.setAttribute("preserveAspectRatio", "none");
    this.element.setAttribute("aria-hidden", "true");
    this.area = document.createElementNS(namespace, "path");
    this.line = document.createElementNS(namespace, "path");
    this.line.setAttribute("class", "line");
    this.element.append(this.area, this.line);
  }

  add(value) {
    this.values.push(value);
    if (this.values.length > capacity) this.values.shift();
    const top = Math.max(...this.values, 1e-9);
    const start = capacity - this.values.length;
    const points = this.values.map((each, index) => `${start + index} ${(26 - (24 * each) / top).toFixed(1)}`);
    this.line.setAttribute("d", `M${points.join(" L")}`);
    this.area.setAttribute("d", `M${start} 28 L${points.join(" L")} L${capacity - 1} 28 Z`);
  }
}
